//! Fetches a token with client credentials (RFC 6749, section 4.4).
//!
//! Redirects are not followed, because they lead away from the URL that the node allows. No error
//! repeats the URL or the answer (A3).

use std::error::Error;
use std::time::Duration;

use ottla_config::Secret;
use ottla_config::sasl::ClientCredentials;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use serde_json::Value;

use super::http;
use super::tls::ClientTls;

const FETCH_WITHIN: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 1 << 20;
/// The error codes of section 5.2.
const REFUSALS: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// Returns a token and its lifetime, which is zero if the endpoint names none.
///
/// A failure is also logged, because a caller that still has a valid token goes on without
/// reporting it.
///
/// # Errors
/// The endpoint cannot be reached, or gives no token.
pub async fn fetch(
    client: &ClientCredentials,
) -> Result<(Secret, Duration), Box<dyn Error + Send + Sync>> {
    let fetched = request_token(client).await;
    if let Err(error) = &fetched {
        tracing::warn!(
            client_id = client.id.as_str(),
            %error,
            "could not fetch a token: check the token endpoint; new connections fail once the previous token has expired"
        );
    }
    fetched
}

async fn request_token(
    client: &ClientCredentials,
) -> Result<(Secret, Duration), Box<dyn Error + Send + Sync>> {
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "client_credentials")
        .extend_pairs(client.scope.iter().map(|scope| ("scope", scope)))
        .finish();
    let [id, secret] = [client.id.as_str(), client.secret.expose()].map(|text| {
        if client.encodes_header {
            form_urlencoded::byte_serialize(text.as_bytes()).collect()
        } else {
            text.to_owned()
        }
    });
    let tls = ClientTls::client(&client.tls)?;
    let request = http::client(Some(&tls), Policy::none(), FETCH_WITHIN)?
        .post(&client.url)
        .basic_auth(id, Some(secret))
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(form);
    let response = request.send().await.map_err(http::HttpError::from)?;
    let status = response.status();
    let answer: Value =
        serde_json::from_slice(&http::body(response, BYTES_MAX).await?).unwrap_or_default();
    if !status.is_success() {
        let code = REFUSALS.iter().find(|code| answer["error"] == **code);
        let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
        return Err(format!("the server responded with HTTP status {status}{code}").into());
    }
    let token = answer["access_token"]
        .as_str()
        .ok_or("the response has no access_token")?;
    let seconds = &answer["expires_in"];
    let seconds = seconds.as_u64().or_else(|| seconds.as_str()?.parse().ok());
    Ok((
        token.to_owned().into(),
        Duration::from_secs(seconds.unwrap_or(0)),
    ))
}
