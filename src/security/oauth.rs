//! Posts forms to a token endpoint, and fetches a token with client credentials (RFC 6749, section
//! 4.4).
//!
//! Redirects are not followed, because they lead away from the URL that the node allows. No error
//! repeats the URL or the answer (A3).

use std::error::Error;
use std::time::Duration;

use ottla_config::Secret;
use ottla_config::security::sasl::ClientCredentials;
use reqwest::StatusCode;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use serde_json::Value;

use super::http::{HttpError, Route};

const FETCH_WITHIN: Duration = Duration::from_secs(5);
/// The error codes of section 5.2.
const REFUSALS: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// Why a token endpoint has not granted a request.
#[derive(thiserror::Error)]
pub(crate) enum EndpointError {
    #[error("{error}{advice}")]
    Http { error: HttpError, advice: String },
    #[error("the server responded with HTTP status {status}{}", known(answer).map_or_default(|it| format!(" ({it})")))]
    Status { status: StatusCode, answer: Value },
}

/// A3: the answer could repeat a secret.
impl std::fmt::Debug for EndpointError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

fn known(answer: &Value) -> Option<&'static str> {
    REFUSALS.into_iter().find(|code| answer["error"] == *code)
}

impl EndpointError {
    fn on_route(route: &Route, error: HttpError) -> Self {
        let advice = match error {
            HttpError::Tls(_) | HttpError::TooLarge(_) => String::new(),
            _ => route.proxy_advice(),
        };
        Self::Http { error, advice }
    }

    pub(crate) fn is_outage(&self) -> bool {
        match self {
            Self::Http { error, .. } => !matches!(error, HttpError::Tls(_)),
            Self::Status { status, .. } => {
                status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS
            }
        }
    }
}

/// Whether an error of [`fetch`] looks like an outage of the endpoint, and not like a mistake.
pub fn is_outage(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref().is_some_and(EndpointError::is_outage)
}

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
    let mut form = vec![("grant_type", "client_credentials")];
    form.extend(client.scope.as_deref().map(|scope| ("scope", scope)));
    let [id, secret] = [client.id.as_str(), client.secret.expose()].map(|text| {
        if client.encodes_header {
            encoded(text)
        } else {
            text.to_owned()
        }
    });
    let route = Route::new(Some(&client.tls), client.proxy.as_ref())?;
    let basic = Some((id, secret));
    let answer = send_form(&route, &client.url, basic, &form, FETCH_WITHIN).await?;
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

/// A client's id or secret as section 2.3.1 wants it in the header.
pub(crate) fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Returns the JSON of a successful response, which is null if it has none. `basic` has the user and
/// the password for the header.
pub(crate) async fn send_form(
    route: &Route,
    url: &str,
    basic: Option<(String, String)>,
    form: &[(&str, &str)],
    within: Duration,
) -> Result<Value, EndpointError> {
    let form = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .finish();
    let exchange = async {
        let mut request = route
            .client(Policy::none(), within)?
            .post(url)
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form);
        if let Some((user, password)) = basic {
            request = request.basic_auth(user, Some(password));
        }
        let response = request.send().await?;
        Ok((response.status(), Route::body(response).await?))
    };
    let (status, body) = exchange
        .await
        .map_err(|error| EndpointError::on_route(route, error))?;
    let answer = serde_json::from_slice(&body).unwrap_or_default();
    if status.is_success() {
        return Ok(answer);
    }
    Err(EndpointError::Status { status, answer })
}
