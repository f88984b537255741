//! Sends the requests of `object_store` through ottla's own HTTP client.

mod answers;
mod connector;
mod silence;

use std::time::Duration;

use async_trait::async_trait;
use hyper::header::{AUTHORIZATION, LOCATION};
use hyper::{Method, StatusCode};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use ottla_security::http;
use reqwest::Url;
use tokio::time::Instant;

pub(crate) use self::connector::{Connector, OPTIONS, is_true, variable};
pub(crate) use self::silence::SILENT;

/// The limit for responses that `object_store` collects in memory: listings, tokens and error
/// pages.
const ANSWER_BYTES_MAX: usize = 16 << 20;

const REDIRECTS_MAX: usize = 3;

/// The text that replaces a secret in an error.
pub(crate) const HIDDEN: &str = "(hidden)";

#[derive(Debug)]
struct Transport {
    client: reqwest::Client,
    /// The inactivity timeout of a request.
    inactivity_timeout: Duration,
    stretch: silence::TimeoutStretch,
    allows_http: bool,
    has_proxy: bool,
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query_has = |words: [&str; 2]| {
            let query = request.uri().query().unwrap_or_default();
            query.split('&').any(|it| words.contains(&it))
        };
        let is_batch = query_has(["delete", "comp=batch"]);
        let is_listing = query_has(["list-type=2", "comp=list"]);
        let response = self.follow(request.clone()).await?;
        if response.status().is_success() && !is_batch && !is_listing {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let answer = if !head.status.is_success() {
            let page = without_tokens(String::from_utf8_lossy(&body).into_owned(), &request);
            if head.status.is_redirection() {
                return Err(fatal(answers::explain_redirect(&head, &page)));
            }
            page.into()
        } else if is_batch {
            let batch = request.body().as_bytes().cloned().unwrap_or_default();
            if !answers::fits_batch(
                &String::from_utf8_lossy(&batch),
                &String::from_utf8_lossy(&body),
            ) {
                return Err(fatal(
                    "the answer to a deletion names other objects than the request",
                ));
            }
            body
        } else {
            let listing = str::from_utf8(&body)
                .ok()
                .and_then(answers::without_odd_keys);
            listing.map_or(body, Into::into)
        };
        Ok(HttpResponse::from_parts(head, answer.into()))
    }
}

impl Transport {
    /// Follows the redirects that keep the method. The HTTP client cannot do that, because it
    /// cannot repeat a streamed body.
    async fn follow(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut other_host = None;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send(request.clone()).await?;
            let status = response.status();
            if let Some(host) = other_host
                .as_ref()
                .filter(|_| matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN))
            {
                return Err(fatal(format!(
                    "the store redirects to {host}, which needs credentials: if you trust it, set it as the endpoint"
                )));
            }
            let Some((from, to)) = redirect(&request, &response) else {
                return Ok(response);
            };
            if from.origin() != to.origin() {
                other_host = Some(to.origin().ascii_serialization());
                let names: Vec<_> = request.headers().keys().cloned().collect();
                for name in names {
                    if ["authorization", "token", "key", "identity"]
                        .iter()
                        .any(|it| name.as_str().contains(it))
                    {
                        request.headers_mut().remove(name);
                    }
                }
            }
            *request.uri_mut() = to
                .as_str()
                .parse()
                .map_err(|_| fatal("the store redirects to an invalid address"))?;
        }
        Err(fatal("the store redirects too often"))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            return Err(fatal(
                "an identity token is sent only over HTTPS: correct the address of the token service",
            ));
        }
        // These objects are exempt from `ANSWER_BYTES_MAX`, because their reader has its own limit.
        let is_large = request.method() == Method::GET
            && [".chunk", ".backup", ".partial"]
                .iter()
                .any(|it| request.uri().path().ends_with(it));
        let (head, body) = request.into_parts();
        let size = body.content_length();
        let began = Instant::now();
        let (body, silent) = silence::sending(body, self.inactivity_timeout, &self.stretch);
        let request = hyper::Request::from_parts(head, body)
            .try_into()
            .map_err(|error| self.failed(error))?;
        let response = tokio::select! {
            biased;
            response = self.client.execute(request) => response.map_err(|error| self.failed(error))?,
            () = silent => return Err(self.retriable(SILENT.to_owned())),
        };
        if began.elapsed() < self.inactivity_timeout {
            self.stretch.was_fast(size);
        }
        let limit = if is_large && response.status().is_success() {
            usize::MAX
        } else {
            ANSWER_BYTES_MAX
        };
        Ok(hyper::Response::from(response)
            .map(|body| silence::receiving(body, limit, self.inactivity_timeout)))
    }

    fn failed(&self, error: reqwest::Error) -> HttpError {
        self.retriable(http::HttpError::from(error).to_string())
    }

    /// Every request that may be retried is idempotent, so all failures get the kind that
    /// `object_store` always retries.
    fn retriable(&self, mut reason: String) -> HttpError {
        if self.has_proxy {
            reason.push_str(
                " (the environment names a proxy, which is used unless NO_PROXY lists the host)",
            );
        }
        HttpError::new_boxed(HttpErrorKind::Request, reason.into())
    }
}

/// An error that `object_store` does not retry.
fn fatal(reason: impl Into<String>) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Decode, reason.into().into())
}

/// The old and the new address of a redirect that may be followed. It never leads from HTTPS to
/// HTTP.
fn redirect(request: &HttpRequest, response: &HttpResponse) -> Option<(Url, Url)> {
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    let from = Url::parse(&request.uri().to_string()).ok()?;
    let to = from.join(location).ok()?;
    let keeps_method = matches!(
        response.status(),
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
    );
    (keeps_method && ["https", from.scheme()].contains(&to.scheme())).then_some((from, to))
}

/// A3: hides the request's tokens in an error page. The page may repeat a temporary token, which
/// `Secrets` cannot know because no setting contains it.
fn without_tokens(page: String, request: &HttpRequest) -> String {
    let headers = request.headers().iter();
    let headers =
        headers.filter(|(name, _)| *name == AUTHORIZATION || name.as_str().ends_with("-token"));
    let query = request.uri().query().unwrap_or_default().split('&');
    headers
        .filter_map(|(_, value)| value.to_str().ok()?.rsplit(' ').next())
        .chain(query.filter_map(|it| it.strip_prefix("WebIdentityToken=")))
        .filter(|token| !token.is_empty())
        .fold(page, |page, token| page.replace(token, HIDDEN))
}
