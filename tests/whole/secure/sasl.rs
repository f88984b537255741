//! Logins and users over the raw client, in a few words.

use ottla::config::security::sasl::{Mechanism, PasswordLogin};
use ottla::metadata::credential::ScramHash;
use ottla::security::client::Login;
use ottla::security::scram::SaltedPassword;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use ottla::wire::messages::metadata::MetadataRequest;
use ottla::wire::messages::sasl_authenticate::SaslAuthenticateRequest;
use ottla::wire::messages::sasl_handshake::SaslHandshakeRequest;

use crate::lab::client::Client;
use crate::lab::secured::PASSWORD;

pub(crate) const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);

pub(crate) fn login(mechanism: Mechanism, user: &str, password: &str) -> Login {
    Login::Password(PasswordLogin {
        mechanism,
        user: user.to_owned(),
        password: password.to_owned().into(),
    })
}

/// With SCRAM and the right password.
pub(crate) fn user(name: &str) -> Login {
    login(SCRAM, name, PASSWORD)
}

/// `None` if the node closed the connection.
pub(crate) fn handshake(client: &mut Client, version: i16, mechanism: &str) -> Option<ErrorCode> {
    let mechanism = mechanism.into();
    client.try_call(version, &SaslHandshakeRequest { mechanism }, |response| {
        response.error_code
    })
}

/// The session's lifetime in milliseconds, or the error that ended the login; `NetworkException`
/// for a closed connection.
pub(crate) fn log_in(client: &mut Client, login: &Login) -> Result<i64, ErrorCode> {
    let checked = |code: ErrorCode| if code.is_error() { Err(code) } else { Ok(()) };
    checked(handshake(client, 1, login.mechanism().name()).ok_or(ErrorCode::NetworkException)?)?;
    let (mut message, mut conversation) = login.begin();
    loop {
        let request = SaslAuthenticateRequest {
            auth_bytes: message.into(),
        };
        let answer = client.try_call(2, &request, |response| {
            (
                response.error_code,
                response.auth_bytes.to_vec(),
                response.session_lifetime_ms,
            )
        });
        let (code, answer, lifetime) = answer.ok_or(ErrorCode::NetworkException)?;
        checked(code)?;
        match conversation.answer(&answer).unwrap() {
            Some(next) => (message, conversation) = next,
            None => return Ok(lifetime),
        }
    }
}

pub(crate) fn logged_in(mut client: Client, name: &str) -> Client {
    log_in(&mut client, &user(name)).unwrap();
    client
}

pub(crate) fn is_served(client: &mut Client) -> bool {
    client
        .try_call(12, &MetadataRequest::default(), |_| ())
        .is_some()
}

pub(crate) fn create_user(client: &mut Client, name: &str) -> ErrorCode {
    let salted = SaltedPassword::derive(ScramHash::Sha256, PASSWORD.as_bytes(), b"salt", 4_096);
    let request = AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![ScramCredentialUpsertion {
            name: name.into(),
            mechanism: ScramHash::Sha256.code(),
            iterations: 4_096,
            salt: b"salt".into(),
            salted_password: salted.bytes().into(),
        }],
    };
    client.call(0, &request, |response| response.results[0].error_code)
}
