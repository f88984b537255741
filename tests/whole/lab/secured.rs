//! The files that secured nodes and their clients need.

use std::net::SocketAddr;

use super::Lab;
use super::client::Client;
use super::keys::Authority;

pub(crate) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The setting that creates the user `admin`.
pub(crate) const ADMINISTRATOR: &str = "admin.password.file={}/admin.txt";
/// Of every user here. No log may hold it (A3). One letter is outside ASCII, so that encodings
/// matter.
pub(crate) const PASSWORD: &str = "the correct horse's b\u{e4}ttery";
/// The settings that every node of a lab with keys gets.
pub(super) const STORES: [&str; 2] = [
    "ssl.keystore.location={}/node.pem",
    "ssl.truststore.location={}/ca.pem",
];

impl Lab {
    /// Adds these files to the lab's directory:
    ///
    /// - `ca.pem`, the authority, and `node.pem`, the key and certificate of the nodes;
    /// - `carol.pem` and `carol.key`, the certificate and key of `CN=carol`;
    /// - `other-ca.pem`, and `stranger.pem`, which that authority has signed;
    /// - `admin.txt`, the password as Windows saves it, and `secret.txt`, a secret for nodes.
    pub(crate) fn with_keys(mut self) -> Self {
        let ours = Authority::new("ours");
        let other = Authority::new("other");
        let carol = ours.issue("carol");
        let stranger = other.issue("stranger");
        self.write("ca.pem", ours.pem());
        self.write("node.pem", ours.issue("node").pem());
        self.write("carol.pem", carol.certificate.pem());
        self.write("carol.key", carol.key.serialize_pem());
        self.write("other-ca.pem", other.pem());
        // The certificate comes first here and last in `node.pem`: both orders must work.
        self.write(
            "stranger.pem",
            stranger.certificate.pem() + &stranger.key.serialize_pem(),
        );
        self.write("admin.txt", format!("\u{feff}{PASSWORD}\r\n"));
        self.write("secret.txt", "a secret that all nodes share\n");
        self.authority = Some(ours);
        self
    }

    /// The authority of `ca.pem`.
    pub(crate) fn authority(&self) -> &Authority {
        self.authority.as_ref().expect("the lab has keys")
    }

    /// Over TLS, without a certificate.
    pub(crate) fn connect_tls(&self, address: SocketAddr) -> Client {
        Client::connect_with(address, |socket| self.authority().encrypt(socket, None))
    }
}
