//! Gets the code of a sign-in from the console's page: at a loopback port (RFC 8252, section 7.3),
//! or from the person who pastes it.

use std::io::{BufRead as _, Read as _};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_platform::shell::URL_OPENER;
use ottla_security::{nonce, shortened};
use reqwest::Url;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::console::ConsoleUrl;
use crate::output::printable;
use crate::say;

/// Providers keep a sign-in open for about as long.
const SIGN_IN_WITHIN: Duration = Duration::from_mins(10);
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: u64 = 32 << 10;
/// A browser opens connections that it never uses.
const CONNECTIONS_MAX: usize = 16;

/// What the page has passed on: the code, or the provider's error.
type Answer = Result<String, String>;

/// The provider has sent the browser back without a code.
#[derive(Debug, thiserror::Error)]
#[error("the provider has refused the sign-in ({0})")]
pub(super) struct NoCode(String);

pub(super) struct Receiver {
    state: String,
    /// `None` if the person pastes the code.
    listener: Option<TcpListener>,
}

impl Receiver {
    pub(super) async fn new(no_browser: bool) -> Result<Self> {
        let is_remote = is_set("SSH_CONNECTION") && !is_set("BROWSER");
        let mut listener = None;
        let mut port = 0;
        if !no_browser && !is_remote {
            let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
            let bound = bound.context("cannot wait for the browser: use --no-browser")?;
            port = listener.insert(bound).local_addr()?.port();
        }
        let state = format!("command.{port}.{}", nonce());
        Ok(Self { state, listener })
    }

    pub(super) fn state(&self) -> &str {
        &self.state
    }

    /// Sends the person to `url`, and gives the code that comes back to `finish`.
    pub(super) async fn receive<T>(
        &self,
        url: &Url,
        console: &ConsoleUrl,
        finish: impl AsyncFnOnce(&str) -> Result<T>,
    ) -> Result<T> {
        let (answer, browser) = if let Some(listener) = &self.listener {
            say("sign in with your browser. If it does not open, go to:");
            say(url.as_str());
            open_browser(url);
            let waiting = timeout(SIGN_IN_WITHIN, self.accept(listener, console)).await;
            let late =
                "the browser has not come back: if it runs on another computer, use --no-browser";
            let (answer, socket) = waiting.context(late)??;
            (answer, Some(socket))
        } else {
            say("open this address in a browser:");
            say(url.as_str());
            say("then paste the code that the page shows, and press Enter:");
            (self.read_answer(&pasted_line()?, console)?, None)
        };
        let outcome = match answer {
            Ok(code) => finish(&code).await,
            Err(error) => Err(NoCode(printable(shortened(&error))).into()),
        };
        if let Some(socket) = browser {
            let text = match outcome {
                Ok(_) => "You are signed in. You can close this tab.",
                Err(_) => "This sign-in has failed. The terminal says why, and how to go on.",
            };
            respond(socket, "200 OK", text).await;
        }
        outcome
    }

    /// Any page or local user can reach the port, so a wrong request does not end the wait.
    async fn accept(
        &self,
        listener: &TcpListener,
        console: &ConsoleUrl,
    ) -> Result<(Answer, TcpStream)> {
        let mut requests = JoinSet::new();
        loop {
            let request = tokio::select! {
                accepted = listener.accept(), if requests.len() < CONNECTIONS_MAX => {
                    requests.spawn(timeout(REQUEST_WITHIN, read_query(accepted?.0)));
                    continue;
                }
                Some(request) = requests.join_next() => request?,
            };
            let Ok(Some((query, socket))) = request else {
                continue;
            };
            match self.read_answer(&query, console) {
                Ok(answer) => return Ok((answer, socket)),
                Err(error) => {
                    say(&format!("warning: {error}"));
                    respond(
                        socket,
                        "400 Bad Request",
                        "This is not the sign-in that the command has begun.",
                    )
                    .await;
                }
            }
        }
    }

    /// Refuses the answer to another sign-in. An answer from another console would let this one
    /// exchange a code that is meant for the other.
    fn read_answer(&self, text: &str, console: &ConsoleUrl) -> Result<Answer> {
        let url = Url::parse(&format!("http://localhost/?{}", text.trim()))?;
        let field = |name| {
            Some(
                url.query_pairs()
                    .find(|(key, _)| key == name)?
                    .1
                    .into_owned(),
            )
        };
        let Some((page, state)) = field("page").zip(field("state")) else {
            bail!("that is not the code from the console's page: copy all of it");
        };
        ensure!(
            state == self.state,
            "the code belongs to another sign-in: use the address that this command has printed"
        );
        ensure!(
            page.parse().as_ref() == Ok(console),
            "the code comes from {}, and not from {console}",
            printable(&page)
        );
        let error: Vec<_> = ["error", "error_description"]
            .into_iter()
            .filter_map(field)
            .collect();
        Ok(field("code").ok_or_else(|| error.join(": ")))
    }
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|it| !it.is_empty())
}

/// The address is printed too, so a failure needs no message.
fn open_browser(url: &Url) {
    let chosen = std::env::var("BROWSER").ok().filter(|it| !it.is_empty());
    // The variable may hold arguments too.
    let script = format!("{} \"$1\" &", chosen.as_deref().unwrap_or(URL_OPENER));
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, "sh", url.as_str()]);
    let _ = shell
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
}

fn pasted_line() -> Result<String> {
    let mut lines = std::io::stdin().lock().take(REQUEST_BYTES_MAX).lines();
    let line = lines.find(|line| !line.as_ref().is_ok_and(|it| it.trim().is_empty()));
    line.context("no code was pasted")?
        .context("cannot read the code")
}

/// `None` unless the request is a GET of `/` with a query.
async fn read_query(mut socket: TcpStream) -> Option<(String, TcpStream)> {
    let mut lines = BufReader::new((&mut socket).take(REQUEST_BYTES_MAX)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    let (query, _) = first.strip_prefix("GET /?")?.split_once(' ')?;
    Some((query.to_owned(), socket))
}

/// The page removes the code from the tab's history.
async fn respond(mut socket: TcpStream, status: &str, text: &str) {
    let body = format!(
        "<!doctype html><title>ottla</title><link rel=icon href=data:,><script>history.replaceState(null, '', '/')</script><p>{text}"
    );
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/html; charset=utf-8\r\nCache-Control: no-store\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    let _ = socket.write_all(response.as_bytes()).await;
}
