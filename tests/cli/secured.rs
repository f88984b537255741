//! A node with TLS, logins and an authorizer, and the files that its clients need.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ottla_jepsen::launch::{NodeCommand, NodeProcess};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::Value;
use tempfile::TempDir;

use crate::run::{Done, OTTLA, command, finish};

pub(crate) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
pub(crate) const ADMIN_PASSWORD: &str = "the administrator's p\u{e4}ssword";
/// The flags of the first administrator.
pub(crate) const ADMIN: &str = "--tls-ca ca.pem --user admin --password-file admin.txt";

/// Commands run in its directory, which has `ca.pem`, `admin.txt`, `secret.txt`, the certificate of `CN=carol` in `carol.pem` and
/// `carol.key`, and `stranger.pem`, which `other-ca.pem` has signed.
pub(crate) struct Secured {
    node: Option<NodeProcess>,
    directory: TempDir,
}

impl Secured {
    /// A `SASL_SSL` listener with an authorizer, once its administrator can log in.
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    pub(crate) fn with(settings: &[&str]) -> Self {
        let mut lab = Self::files();
        let own = [AUTHORIZER, "admin.password.file=./admin.txt"];
        lab.listen("SASL_SSL", &[&own, settings].concat());
        lab.admin("cluster health --wait");
        lab
    }

    /// No node yet.
    pub(crate) fn files() -> Self {
        let lab = Self {
            node: None,
            directory: tempfile::tempdir().unwrap(),
        };
        let (ours, other) = (authority("ours"), authority("other"));
        lab.write("ca.pem", ours.pem());
        lab.write("other-ca.pem", other.pem());
        lab.write("node.pem", issue("node", &ours).concat());
        lab.write("stranger.pem", issue("stranger", &other).concat());
        let [certificate, key] = issue("carol", &ours);
        lab.write("carol.pem", certificate);
        lab.write("carol.key", key);
        lab.write("admin.txt", format!("{ADMIN_PASSWORD}\n"));
        lab.write("secret.txt", "what only the nodes know\n");
        lab
    }

    /// Starts the node, or starts it anew on its data. `./` in a setting is the directory.
    pub(crate) fn listen(&mut self, protocol: &str, settings: &[&str]) {
        if let Some(node) = self.node.take() {
            node.stop().unwrap();
        }
        let own = [
            "http.listener=off",
            "offsets.topic.num.partitions=1",
            "ssl.keystore.location=./node.pem",
            "ssl.truststore.location=./ca.pem",
        ];
        let here = format!("{}/", self.directory.path().display());
        let settings = own.iter().chain(settings);
        let settings = settings.flat_map(|one| ["-c".to_owned(), one.replace("./", &here)]);
        let listen = format!("{protocol}://127.0.0.1:0");
        let command = NodeCommand::new(OTTLA)
            .arguments(["node", "start", "--listen", &listen, "--data"])
            .arguments([self.path("data")])
            .arguments(settings);
        self.node = Some(command.start().unwrap());
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.node.as_ref().unwrap().address()
    }

    /// `HOST:PORT` of the HTTP listener, which the node logs.
    pub(crate) fn http(&self, scheme: &str) -> String {
        let (node, before) = (
            self.node.as_ref().unwrap(),
            format!("{scheme}://127.0.0.1:"),
        );
        assert!(node.says(&[&before], Duration::from_secs(10)));
        let lines = node.output();
        let rest = lines.iter().find_map(|line| line.split_once(&before));
        let port = rest.unwrap().1.split(|c: char| !c.is_ascii_digit()).next();
        format!("127.0.0.1:{}", port.unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).unwrap();
    }

    pub(crate) fn try_with(&self, line: &str, variables: &[(&str, &str)], input: &[u8]) -> Done {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command
            .current_dir(self.directory.path())
            .env("OTTLA_BOOTSTRAP", self.address().to_string())
            .envs(variables.iter().copied());
        finish(command.spawn().unwrap(), input)
    }

    pub(crate) fn try_run(&self, line: &str) -> Done {
        self.try_with(line, &[], b"")
    }

    pub(crate) fn try_admin(&self, line: &str, input: &str) -> Done {
        self.try_with(&format!("{line} {ADMIN}"), &[], input.as_bytes())
    }

    #[track_caller]
    pub(crate) fn admin(&self, line: &str) -> String {
        self.try_admin(line, "").succeeded()
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.admin(&format!("{line} --json"))).unwrap()
    }

    pub(crate) fn try_as(&self, (user, password): (&str, &str), line: &str, input: &str) -> Done {
        let line = format!("{line} --tls-ca ca.pem --user {user}");
        self.try_with(&line, &[("OTTLA_PASSWORD", password)], input.as_bytes())
    }
}

fn authority(name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A certificate and its key.
fn issue(name: &str, authority: &CertifiedIssuer<'_, KeyPair>) -> [String; 2] {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    [certificate.pem(), key.serialize_pem()]
}

/// The rows of a table, with one blank between the cells.
pub(crate) fn rows(table: &str) -> Vec<String> {
    let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    table.lines().skip(1).map(row).collect()
}
