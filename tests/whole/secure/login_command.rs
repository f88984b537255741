//! `ottla login`, and the commands that use its login. The test plays the browser and the console's
//! page.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Command};

use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use super::issuers::try_token;
use super::provider::with_provider;
use crate::lab::http::{exchange, status_and_body};
use crate::lab::issuer::Issuer;
use crate::lab::run::{Done, finish};
use crate::lab::{Lab, free_address, until, until_answer};

struct Laptop {
    lab: Lab,
    provider: Issuer,
    console: String,
}

/// An `ottla login` that waits for its code.
struct Waiting {
    child: Child,
    messages: BufReader<ChildStderr>,
    code: String,
    state: String,
}

impl Waiting {
    /// Whether it has succeeded, and the rest of its messages.
    fn end(mut self) -> (bool, String) {
        let mut rest = String::new();
        self.messages.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap().success(), rest)
    }

    fn text(&self, page: &str, state: &str) -> String {
        let fields = [("page", page), ("state", state), ("code", &self.code)];
        Serializer::new(String::new()).extend_pairs(fields).finish()
    }

    fn paste(mut self, text: &str) -> (bool, String) {
        writeln!(self.child.stdin.take().unwrap(), " {text}\r").unwrap();
        self.end()
    }

    fn socket(&self) -> TcpStream {
        TcpStream::connect(format!(
            "127.0.0.1:{}",
            self.state.split('.').nth(1).unwrap()
        ))
        .unwrap()
    }

    fn forward(&self, text: &str) -> u16 {
        status_and_body(&exchange(
            self.socket(),
            &format!("GET /?{text} HTTP/1.1"),
            "",
        ))
        .0
    }
}

impl Laptop {
    fn new() -> Self {
        Self::with_consoles("")
    }

    /// `others` are the URLs before the node's own, each followed by a comma.
    fn with_consoles(others: &str) -> Self {
        let provider = Issuer::start(1);
        let address = free_address();
        let console = format!("http://{address}/");
        let further = [
            &format!("http.listener={address}"),
            "sasl.oauthbearer.clock.skew.seconds=0",
            "authorizer.class.name=on",
            "super.users=User:alice@corp",
            "audit.log={}/audit",
        ];
        let lab = with_provider(
            Lab::alone(),
            &provider,
            &format!("{others}{console}"),
            &further,
        );
        Self {
            lab,
            provider,
            console,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.lab.client_command(line);
        for variable in ["OTTLA_BOOTSTRAP", "OTTLA_PROFILE"] {
            command.env_remove(variable);
        }
        command
            .env("XDG_CONFIG_HOME", self.lab.path("config"))
            .env("BROWSER", "true");
        command
    }

    fn run(&self, line: &str) -> Done {
        finish(self.command(line).spawn().unwrap(), b"")
    }

    fn begin(&self, flags: &str, name: &str) -> Waiting {
        let line = format!("login {} --profile p {flags}", self.console);
        let mut child = self.command(&line).spawn().unwrap();
        let messages = BufReader::new(child.stderr.take().unwrap());
        self.follow_address(child, messages, name)
    }

    fn follow_address(
        &self,
        child: Child,
        mut messages: BufReader<ChildStderr>,
        name: &str,
    ) -> Waiting {
        let mut lines = messages.by_ref().lines().map(Result::unwrap);
        let url = lines.find(|it| it.starts_with("http")).unwrap();
        let (code, state) = self.provider.authorize(&url, name);
        Waiting {
            child,
            messages,
            code,
            state,
        }
    }

    fn sign_in(&self, name: &str) {
        let waiting = self.begin("--no-browser", name);
        let text = waiting.text(&self.console, &waiting.state);
        let (has_succeeded, said) = waiting.paste(&text);
        assert!(
            has_succeeded && said.contains(&format!("signed in as {name}@corp")),
            "{said}"
        );
    }

    fn file(&self, ending: &str) -> PathBuf {
        self.lab.path(&format!("config/ottla/profiles/p.{ending}"))
    }

    fn token(&self) -> String {
        fs::read_to_string(self.file("token")).unwrap()
    }

    fn until_expired(&self, token: &str) {
        until("the token has expired", || {
            try_token(&self.lab, 1, token).is_err()
        });
    }

    fn renewals(&self) -> usize {
        let requests = &self.provider.state().requests;
        requests
            .iter()
            .filter(|it| it.fields.contains_key("refresh_token"))
            .count()
    }
}

/// A4.
#[test]
fn the_command_takes_only_the_code_of_its_own_sign_in() {
    let laptop = Laptop::new();
    let console = &laptop.console;
    for (page, has_own_state, cause) in [
        (console.as_str(), false, "another sign-in"),
        (
            "https://other.example/",
            true,
            "comes from https://other.example/",
        ),
    ] {
        let waiting = laptop.begin("--no-browser", "alice");
        let state = if has_own_state {
            &waiting.state
        } else {
            "command.0.other"
        };
        let text = waiting.text(page, state);
        let (has_succeeded, said) = waiting.paste(&text);
        assert!(!has_succeeded && said.contains(cause), "{said}");
        assert!(!laptop.file("conf").exists());
    }
    let by_another_name = console.replace("127.0.0.1", "localhost");
    laptop
        .run(&format!("login {by_another_name}"))
        .assert_failed(&["people sign in at", console]);
    laptop
        .run("login http://console.example")
        .stderr()
        .find("must begin with https://")
        .unwrap();

    let waiting = laptop.begin("", "alice");
    let _unused = waiting.socket();
    assert_eq!(
        waiting.forward(&waiting.text(console, "command.1.other")),
        400
    );
    assert_eq!(
        waiting.forward(&waiting.text("https://other.example/", &waiting.state)),
        400
    );
    assert_eq!(waiting.forward(&waiting.text(console, &waiting.state)), 200);
    assert!(waiting.end().0);
    laptop.run("topic create orders").succeeded();
}

#[test]
fn the_login_stays_with_its_profile_until_the_logout() {
    let laptop = Laptop::new();
    laptop.sign_in("guest");
    for ending in ["token", "renewal"] {
        let mode = fs::metadata(laptop.file(ending))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0, "{ending}");
    }
    assert_eq!(
        laptop.run("login --print-token").succeeded().trim(),
        laptop.token()
    );
    laptop
        .run("acl list")
        .assert_failed(&["User:guest@corp may not"]);
    let explicit = format!("acl list {}", super::issuers::ADMIN);
    until_answer(|| laptop.run(&explicit).code(), |code| *code == 0);

    let address = laptop.lab.address(1);
    laptop
        .run(&format!("topic list --profile p -b {address}"))
        .succeeded();
    let elsewhere = format!("-b localhost:{}", address.port());
    for flags in [format!("--profile p {elsewhere}"), elsewhere] {
        laptop
            .run(&format!("topic list {flags}"))
            .assert_failed(&["asks for a login"]);
    }

    laptop.run("logout").succeeded();
    assert!(!laptop.file("token").exists() && !laptop.file("renewal").exists());
    assert!(laptop.provider.state().people.refresh_tokens.is_empty());
    laptop
        .run("topic list")
        .assert_failed(&["not signed in", "ottla login --profile p"]);

    laptop.run("profile create own --user admin").succeeded();
    let line = format!("login {} --profile own", laptop.console);
    laptop.run(&line).assert_failed(&["logs in with its user"]);
}

/// The provider ends a login whose refresh token is used twice.
#[test]
fn commands_that_run_at_once_renew_once() {
    let laptop = Laptop::new();
    laptop.provider.state().lifetime = 3;
    laptop.sign_in("alice");
    laptop.until_expired(&laptop.token());
    laptop.provider.state().lifetime = 600;
    laptop.provider.state().delay = std::time::Duration::from_millis(300);
    let commands: Vec<_> = (0..10)
        .map(|_| laptop.command("topic list").spawn().unwrap())
        .collect();
    for command in commands {
        finish(command, b"").succeeded();
    }
    assert_eq!(laptop.renewals(), 1);
    assert_eq!(try_token(&laptop.lab, 1, &laptop.token()), Ok(()));
}

#[test]
fn a_consumer_outlasts_its_token_and_an_outage_of_the_provider() {
    let laptop = Laptop::new();
    laptop.provider.state().lifetime = 4;
    laptop.sign_in("alice");
    let produce = |text: &str| {
        let line = "produce t --token-file lasting";
        laptop.lab.write(
            "lasting",
            laptop.provider.id_token("alice", 600, &Value::Null),
        );
        laptop.lab.run(line, text)
    };
    produce("before\n");
    let mut consumer = laptop
        .command("consume t --from-beginning -n 2")
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "before");
    laptop.until_expired(&laptop.token());
    laptop.provider.state().is_away = true;
    laptop.until_expired(&laptop.token());
    until_answer(
        || laptop.run("topic list").stderr(),
        |said| said.contains("cannot be renewed at the moment"),
    );
    // The consumer's session ends meanwhile, and it tries to connect again.
    #[expect(clippy::disallowed_methods, reason = "the outage has to last")]
    std::thread::sleep(std::time::Duration::from_secs(3));
    laptop.provider.state().is_away = false;
    produce("after\n");
    assert_eq!(lines.next().unwrap().unwrap(), "after");
    assert!(consumer.wait().unwrap().success());

    laptop.provider.state().people.refresh_tokens.clear();
    until_answer(
        || laptop.run("topic list").stderr(),
        |said| said.contains("has ended"),
    );
}

/// The first console refuses connections, and the second accepts them but never answers.
#[test]
fn a_login_goes_on_at_whichever_console_answers() {
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dead = format!("http://{}/", free_address());
    let laptop =
        Laptop::with_consoles(&format!("{dead},http://{}/,", frozen.local_addr().unwrap()));
    laptop.provider.state().lifetime = 3;
    laptop.sign_in("alice");
    // As if the person had first signed in at the console that is dead now.
    for ending in ["conf", "renewal", "consoles"] {
        let text = fs::read_to_string(laptop.file(ending)).unwrap();
        fs::write(
            laptop.file(ending),
            text.replacen(&laptop.console, &dead, 1),
        )
        .unwrap();
    }
    laptop.until_expired(&laptop.token());
    laptop.provider.state().lifetime = 600;
    laptop.run("topic list").succeeded();
    assert_eq!(laptop.renewals(), 1);

    laptop.run("logout").succeeded();
    for line in [
        "login --no-browser".to_owned(),
        format!("login {dead} --no-browser"),
    ] {
        let mut child = laptop.command(&line).spawn().unwrap();
        let messages = BufReader::new(child.stderr.take().unwrap());
        let waiting = laptop.follow_address(child, messages, "alice");
        let text = waiting.text(&laptop.console, &waiting.state);
        assert!(waiting.paste(&text).0);
    }
}

#[test]
fn a_valid_token_does_not_wait_for_the_lock_of_a_renewal() {
    let laptop = Laptop::new();
    laptop.sign_in("alice");
    let mut kept: Value =
        serde_json::from_slice(&fs::read(laptop.file("renewal")).unwrap()).unwrap();
    kept["renew_at_ms"] = 0.into();
    fs::write(laptop.file("renewal"), kept.to_string()).unwrap();
    let lock = fs::File::open(laptop.file("lock")).unwrap();
    lock.lock().unwrap();
    laptop.run("topic list").succeeded();
    assert_eq!(laptop.renewals(), 0);
    drop(lock);

    // The command has its answer from the broker before that of the provider.
    laptop.provider.state().delay = std::time::Duration::from_secs(2);
    let before = fs::read(laptop.file("renewal")).unwrap();
    laptop.run("topic list").succeeded();
    assert_ne!(fs::read(laptop.file("renewal")).unwrap(), before);
    assert_eq!(laptop.renewals(), 1);
}

#[test]
fn a_refusal_of_offline_access_at_either_endpoint_leads_to_a_second_attempt() {
    let laptop = Laptop::new();
    let refusal = json!({"error": "not_allowed"});
    laptop.provider.state().people.refusal = Some(("offline_access", refusal));
    for is_at_token_endpoint in [false, true] {
        let mut first = laptop.begin("--no-browser", "alice");
        let mut text = first.text(&laptop.console, &first.state);
        if !is_at_token_endpoint {
            text = text.replace("&code=", "&error=invalid_scope&unused=");
        }
        writeln!(first.child.stdin.as_mut().unwrap(), "{text}").unwrap();
        let second = laptop.follow_address(first.child, first.messages, "alice");
        let text = second.text(&laptop.console, &second.state);
        let (has_succeeded, said) = second.paste(&text);
        assert!(has_succeeded, "{said}");
    }
}

#[test]
fn the_person_and_the_audit_log_see_who_is_signed_in() {
    let laptop = Laptop::new();
    laptop.sign_in("alice");
    laptop
        .run("broker config set acl.groups.claim=groups")
        .succeeded();
    let status = laptop.run("login --status").succeeded();
    for part in ["User:alice@corp", "groups   kafka", "at the latest"] {
        assert!(status.contains(part), "{status}");
    }
    laptop
        .run("broker config set acl.groups.claim=group")
        .succeeded();
    assert!(
        laptop
            .run("login --status")
            .succeeded()
            .contains("groups   unknown")
    );
    laptop.run("logout").succeeded();
    laptop
        .run("login --status")
        .assert_failed(&["not signed in"]);
    let audit = fs::read_to_string(laptop.lab.path("audit")).unwrap();
    for api in ["SignIn", "SignOut"] {
        let lines = audit
            .lines()
            .filter(|it| it.contains(api) && it.contains("User:alice@corp"));
        assert_eq!(lines.count(), 1, "{audit}");
    }
}

#[test]
fn a_debug_bundle_sends_the_saved_login_only_to_the_hosts_of_its_profile() {
    let laptop = Laptop::new();
    laptop.sign_in("alice");
    let by_another_name = laptop.console.replace("127.0.0.1", "localhost");
    for (http, is_refused) in [(&laptop.console, false), (&by_another_name, true)] {
        let said = laptop
            .run(&format!("debug bundle - --http {http}"))
            .stderr();
        assert_eq!(said.contains("401"), is_refused, "{said}");
    }
}

#[test]
fn a_switch_logs_in_at_the_source_with_a_saved_login() {
    let source = Laptop::new();
    source.sign_in("alice");
    source
        .run("acl add --allow admin --operation all --cluster")
        .succeeded();
    let target = Lab::start();
    let password = crate::lab::secured::PASSWORD;
    let sasl = "security.protocol=SASL_PLAINTEXT";
    target.write(
        "login",
        format!("{sasl}\nsasl.username=admin\nsasl.password={password}\n"),
    );
    let address = source.lab.address(1);
    target.run(
        &format!("mirror create m --source {address} --source-config login"),
        "",
    );
    let token = source.file("token");
    let file = format!(
        "{sasl}\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}\n",
        token.display()
    );
    source.lab.write("person", file);
    for flags in ["", "--source-admin-config person"] {
        let line = format!("mirror switch m --dry-run -b {} {flags}", target.address(1));
        source.run(line.trim_end()).succeeded();
    }
}

/// A cluster that lists another cluster's console must not get that cluster's tokens.
#[test]
fn a_listed_console_of_another_cluster_gets_no_sign_in_and_no_renewal() {
    let other = Laptop::new();
    let laptop = Laptop::with_consoles(&format!("{},", other.console));
    laptop.provider.state().lifetime = 3;
    laptop.sign_in("alice");
    let mut child = laptop.command(&format!("login {} --no-browser", other.console));
    finish(child.spawn().unwrap(), b"").assert_failed(&["another cluster", "--profile"]);

    let only_other = format!("{}\n{}\n", laptop.console, other.console);
    fs::write(laptop.file("consoles"), only_other).unwrap();
    laptop.until_expired(&laptop.token());
    let refused = laptop.run("login --print-token");
    refused.assert_failed(&["at the moment", "may belong to another cluster"]);
}

/// The shell's completion gives up after two seconds, and the provider has rotated the refresh token.
#[test]
fn a_renewal_outlasts_the_completion_that_needs_it() {
    let laptop = Laptop::new();
    laptop.provider.state().lifetime = 3;
    laptop.sign_in("alice");
    let first = laptop.token();
    laptop.until_expired(&first);
    laptop.provider.state().lifetime = 600;
    laptop.provider.state().delay = std::time::Duration::from_secs(3);
    laptop.run("__names consume").succeeded();
    until("the renewal is saved", || laptop.token() != first);
    assert_eq!(laptop.renewals(), 1);
}
