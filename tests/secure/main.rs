//! Secured nodes as real processes: TLS, logins, quotas, the audit log, and what strangers get.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test ends at the first surprise"
)]

#[path = "../node/client.rs"]
#[allow(dead_code, reason = "the tests of plain nodes use the rest")]
mod client;
#[path = "../wire/random.rs"]
#[allow(dead_code, reason = "the tests of the codec use the rest")]
mod random;
#[path = "../node/records.rs"]
#[allow(dead_code, reason = "the tests of plain nodes use the rest")]
mod records;
#[path = "../wire/schema.rs"]
#[allow(dead_code, reason = "the tests of the codec use the rest")]
mod schema;

mod administration;
mod certificates;
mod console;
mod keys;
mod logins;
mod quotas;
mod sasl;
mod strangers;

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use client::{Client, Transport};
use keys::Authority;
use ottla_jepsen::launch::{NodeCommand, NodeProcess};
use tempfile::TempDir;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla");
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Of every user here. No log may hold it (A3).
const PASSWORD: &str = "correct-horse-battery";
/// Far above what anything here takes: only a hang meets it.
const PATIENCE: Duration = Duration::from_mins(1);

/// A directory with an authority, a node's certificate, the administrator's password and a secret for nodes.
struct Lab {
    directory: TempDir,
    authority: Authority,
}

impl Lab {
    fn new() -> Self {
        let lab = Self {
            directory: tempfile::tempdir().unwrap(),
            authority: Authority::new("ours"),
        };
        lab.write("ca.pem", &lab.authority.pem());
        lab.write("node.pem", &lab.authority.issue("node").pem());
        lab.write("password", &format!("\u{feff}{PASSWORD}\r\n"));
        lab.write("secret", "a secret that all nodes share\n");
        lab
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces the file at once, as tools that renew certificates do.
    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path("new"), text).unwrap();
        std::fs::rename(self.path("new"), self.path(name)).unwrap();
    }

    /// Node `id` with one listener of `protocol`. `{}` in a setting is this directory.
    fn command(&self, id: u8, protocol: &str, settings: &[&str]) -> NodeCommand {
        let common = [
            "ssl.keystore.location={}/node.pem",
            "ssl.truststore.location={}/ca.pem",
            "admin.password.file={}/password",
            "http.listener=127.0.0.1:0",
            "connection.failed.authentication.delay.ms=1",
        ];
        let settings = common
            .iter()
            .chain(settings)
            .map(|one| one.replace("{}", self.directory.path().to_str().unwrap()));
        NodeCommand::new(OTTLA)
            .arguments([
                "node",
                "start",
                "--id",
                &id.to_string(),
                "--listen",
                &format!("{protocol}://127.0.0.1:0"),
                "--data",
            ])
            .arguments([self.path(&id.to_string())])
            .arguments(settings.flat_map(|setting| ["--config".to_owned(), setting]))
    }

    fn start(&self, protocol: &str, settings: &[&str]) -> NodeProcess {
        self.command(1, protocol, settings).start().unwrap()
    }

    /// Over TLS, without a certificate.
    fn connect(&self, address: SocketAddr) -> Client {
        Client::connect_with(address, |socket| self.authority.encrypt(socket, None))
    }
}

/// Waits for a line of the log with all these words.
fn assert_says(node: &NodeProcess, words: &[&str]) {
    assert!(
        node.says(words, PATIENCE),
        "no line with {words:?} in {:#?}",
        node.output()
    );
}

fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = ottla::clock::mono().saturating_add(PATIENCE);
    while !is_so() {
        assert!(
            ottla::clock::mono() < deadline,
            "{what}: not within {PATIENCE:?}"
        );
        std::thread::park_timeout(Duration::from_millis(50));
    }
}

/// A connection to the node's HTTP listener.
fn http_socket(node: &NodeProcess) -> TcpStream {
    assert_says(node, &["health at http"]);
    let output = node.output();
    let line = output
        .iter()
        .find(|line| line.contains("health at http"))
        .unwrap();
    TcpStream::connect(line.rsplit_once("://").unwrap().1).unwrap()
}

/// The status and the body. `login` is `user:password`.
fn http_get(mut stream: impl Transport, path: &str, login: Option<&str>) -> (u16, String) {
    let basic = |login| {
        format!(
            "Authorization: Basic {}\r\n",
            base64::engine::general_purpose::STANDARD.encode(login)
        )
    };
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\n{}\r\n",
        login.map(basic).unwrap_or_default()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        body.to_owned(),
    )
}
