//! Carries the requests of `object_store` over ottla's own HTTP client.

use std::time::Duration;

use async_trait::async_trait;
use http_body_util::{BodyExt, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use ottla_config::security::Lookup;
use ottla_config::tls::TlsConfig;
use ottla_security::http;
use ottla_security::tls::ClientTls;
use reqwest::redirect::Policy;

/// The limit for responses that `object_store` collects in memory: listings, tokens and error pages.
const ANSWER_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Transport(reqwest::Client);

impl Transport {
    /// A transport that trusts the system's certificates, and gives each request `within`.
    pub(crate) fn new(within: Duration) -> Result<Self, Box<dyn std::error::Error>> {
        let tls = ClientTls::client(&TlsConfig::resolve(&Lookup::new(&|_| None))?)?;
        Ok(Self(http::client(Some(&tls), Policy::none(), within)?))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The reader of these objects has a limit of its own.
        let is_large = request.method() == hyper::Method::GET
            && [".chunk", ".backup"]
                .iter()
                .any(|it| request.uri().path().ends_with(it));
        let is_batch = request.uri().query().is_some_and(|it| {
            it.split('&')
                .any(|it| ["delete", "comp=batch"].contains(&it))
        });
        let batch = is_batch.then(|| request.body().as_bytes().cloned().unwrap_or_default());
        let request =
            reqwest::Request::try_from(request.map(reqwest::Body::wrap)).map_err(failed)?;
        let response = hyper::Response::from(self.0.execute(request).await.map_err(failed)?);
        let limit = if is_large && response.status().is_success() {
            usize::MAX
        } else {
            ANSWER_BYTES_MAX
        };
        let response = response.map(|body| {
            let body = Limited::new(body.map_err(http::HttpError::from), limit);
            HttpResponseBody::new(
                body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error)),
            )
        });
        let Some(batch) = batch.filter(|_| response.status().is_success()) else {
            return Ok(response);
        };
        let (head, body) = response.into_parts();
        let answer = body.bytes().await?;
        check_batch(
            &String::from_utf8_lossy(&batch),
            &String::from_utf8_lossy(&answer),
        )
        .map_err(|text| HttpError::new_boxed(HttpErrorKind::Decode, text.into()))?;
        Ok(HttpResponse::from_parts(head, answer.into()))
    }
}

/// `object_store` panics if the answer to a deletion of several objects reports on one that the request has not named.
fn check_batch(request: &str, answer: &str) -> Result<(), String> {
    let is_id = |line: &&str| line.to_ascii_lowercase().starts_with("content-id:");
    let has_other_id = answer
        .lines()
        .filter(is_id)
        .any(|id| !request.lines().any(|it| it.eq_ignore_ascii_case(id)));
    if has_other_id || (answer.contains("<DeleteResult") && answer.contains("<Error")) {
        return Err(format!("the store has not deleted all objects{answer}"));
    }
    Ok(())
}

/// Every request that may be retried is idempotent, so all failures get the kind that `object_store` always retries.
fn failed(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, http::HttpError::from(error))
}
