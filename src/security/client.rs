//! How this process secures a connection that it opens, and the client's side of the SASL
//! mechanisms.

use std::sync::Arc;

use ottla_config::Secret;
use ottla_config::security::sasl::{Mechanism, PasswordLogin};

use super::messages::{Bearer, Plain};
use super::node_secret::{self, NodeSecret};
use super::nonce;
use super::scram::{self, ExpectedSignature, SaltedPassword, ScramError};
use super::tls::ClientTls;

/// The default is a plain connection without a login.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    pub tls: Option<Arc<ClientTls>>,
    pub login: Option<Login>,
    /// Tried if the other side refuses this: it may not be secured yet.
    pub fallback: Option<Box<Self>>,
}

/// What a client proves.
#[derive(Clone, Debug)]
pub enum Login {
    Password(PasswordLogin),
    Token(Secret),
    Node(Arc<NodeSecret>),
}

/// A login that waits for the server's next message.
#[derive(Debug)]
pub struct Conversation<'a>(State<'a>);

#[derive(Debug)]
enum State<'a> {
    /// PLAIN and OAUTHBEARER: an empty answer ends it.
    Sent,
    Challenge(scram::Client, &'a Login),
    Signature(ExpectedSignature),
}

impl Login {
    pub const fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password(login) => login.mechanism,
            Self::Token(_) => Mechanism::OAuthBearer,
            Self::Node(_) => Mechanism::Node,
        }
    }

    /// The first message, and what takes its answer.
    pub fn begin(&self) -> (Vec<u8>, Conversation<'_>) {
        let user = match self {
            Self::Token(token) => {
                return (Bearer::encode(token.expose()), Conversation(State::Sent));
            }
            Self::Password(login) if login.mechanism == Mechanism::Plain => {
                let plain = Plain {
                    acting: "",
                    user: &login.user,
                    password: login.password.expose(),
                };
                return (plain.encode(), Conversation(State::Sent));
            }
            Self::Password(login) => &login.user,
            Self::Node(_) => node_secret::USER,
        };
        let (client, message) = scram::Client::begin(user, nonce());
        (message, Conversation(State::Challenge(client, self)))
    }

    fn salted(&self, salt: &[u8], iterations: u32) -> SaltedPassword {
        match self {
            Self::Node(secret) => secret.salted.clone(),
            Self::Password(PasswordLogin {
                mechanism: Mechanism::Scram(hash),
                password,
                ..
            }) => SaltedPassword::derive(*hash, password.expose().as_bytes(), salt, iterations),
            Self::Password(_) | Self::Token(_) => unreachable!("only SCRAM is challenged"),
        }
    }
}

impl Conversation<'_> {
    /// Takes the server's message. Returns the next one to send, or `None` once the login is
    /// complete.
    ///
    /// # Errors
    /// The server has broken the protocol, or has not proven itself.
    pub fn answer(self, message: &[u8]) -> Result<Option<(Vec<u8>, Self)>, ScramError> {
        match self.0 {
            State::Sent if message.is_empty() => Ok(None),
            // RFC 7628: a refused token is acknowledged, and then the server fails the login.
            State::Sent => Ok(Some((vec![1], Self(State::Sent)))),
            State::Challenge(client, login) => {
                let (proof, expected) =
                    client.prove(message, |salt, iterations| login.salted(salt, iterations))?;
                Ok(Some((proof, Self(State::Signature(expected)))))
            }
            State::Signature(expected) => expected.check(message).map(|()| None),
        }
    }
}
