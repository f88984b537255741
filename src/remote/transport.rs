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
        let request =
            reqwest::Request::try_from(request.map(reqwest::Body::wrap)).map_err(failed)?;
        let response = hyper::Response::from(self.0.execute(request).await.map_err(failed)?);
        let limit = if is_large && response.status().is_success() {
            usize::MAX
        } else {
            ANSWER_BYTES_MAX
        };
        Ok(response.map(|body| {
            let body = Limited::new(body.map_err(http::HttpError::from), limit);
            HttpResponseBody::new(
                body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error)),
            )
        }))
    }
}

/// Every request that may be retried is idempotent, so all failures get the kind that `object_store` always retries.
fn failed(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, http::HttpError::from(error))
}
