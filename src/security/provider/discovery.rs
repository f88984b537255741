//! Finds the provider's endpoints (OpenID Connect Discovery 1.0). They are the only addresses that
//! the node contacts for a sign-in.

use std::sync::Arc;

use ottla_config::security::oidc::{ProviderConfig, safe_url};
use reqwest::Url;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::http::Route;
use crate::jwks::{FetchError, download};
use crate::{SetupError, shortened};

#[derive(Debug)]
pub(crate) struct Discovery {
    issuer: String,
    pub(crate) url: Url,
    pub(crate) route: Route,
    /// The last ones that were found.
    pub(super) endpoints: watch::Sender<Option<Arc<Endpoints>>>,
    /// When the provider last confirmed them.
    pub(super) confirmed: watch::Sender<Option<Instant>>,
}

/// What the provider says about itself.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Endpoints {
    pub(crate) keys: Url,
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) revocation: Option<Url>,
    /// Whether the client's secret belongs in the form, and not in a header.
    pub(super) wants_secret_in_form: bool,
    /// Whether it can put the code into the URL's fragment, which no proxy sees or logs.
    pub(super) offers_fragment: bool,
    /// Google refuses that scope.
    pub(super) offers_offline_scope: bool,
    /// Entra ID does not need that prompt for offline access, and would ask an administrator.
    pub(super) takes_consent_prompt: bool,
}

impl Discovery {
    pub(super) fn new(config: &ProviderConfig) -> Result<Self, SetupError> {
        let issuer = config.issuer.trim_end_matches('/');
        let url = safe_url(&format!("{issuer}/.well-known/openid-configuration"));
        Ok(Self {
            issuer: config.issuer.clone(),
            url: url.map_err(|reason| SetupError::content("oidc.issuer", reason))?,
            route: Route::new(None, config.proxy.as_ref())?,
            endpoints: watch::Sender::new(None),
            confirmed: watch::Sender::new(None),
        })
    }

    pub(crate) async fn refresh(&self) -> Result<Arc<Endpoints>, FetchError> {
        let bytes = download(&self.route, &self.url, "application/json").await?;
        let document = serde_json::from_slice(&bytes).unwrap_or_default();
        let found = Endpoints::read(&document, &self.issuer).map_err(FetchError::Discovery)?;
        let found = Arc::new(found);
        self.endpoints.send_replace(Some(found.clone()));
        self.confirmed.send_replace(Some(Instant::now()));
        Ok(found)
    }
}

impl Endpoints {
    fn read(document: &Value, issuer: &str) -> Result<Self, String> {
        match document["issuer"].as_str() {
            Some(own) if own == issuer => {}
            Some(own) => {
                return Err(format!(
                    "the provider calls itself {:?}, which must be exactly the value of oidc.issuer",
                    shortened(own)
                ));
            }
            None => return Err("the answer is no discovery document".to_owned()),
        }
        let endpoint = |name: &str| {
            let text = document[name].as_str();
            let text = text.ok_or_else(|| format!("the provider names no {name}"))?;
            safe_url(text).map_err(|reason| format!("the provider's {name} {reason}"))
        };
        let lists = |name: &str, item: &str| {
            let list = document[name].as_array();
            list.map(|list| list.iter().any(|it| it == item))
        };
        let methods = "token_endpoint_auth_methods_supported";
        Ok(Self {
            keys: endpoint("jwks_uri")?,
            authorization: endpoint("authorization_endpoint")?,
            token: endpoint("token_endpoint")?,
            revocation: endpoint("revocation_endpoint").ok(),
            wants_secret_in_form: lists(methods, "client_secret_basic") == Some(false),
            offers_fragment: lists("response_modes_supported", "fragment") == Some(true),
            offers_offline_scope: lists("scopes_supported", "offline_access") != Some(false),
            takes_consent_prompt: document["msgraph_host"].is_null(),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_named_issuer_and_endpoints_with_https_are_used() {
        let read = |name: &str, value: Value| {
            let mut document = json!({
                "issuer": "https://login", "jwks_uri": "https://login/keys",
                "authorization_endpoint": "https://login/auth?p=a", "token_endpoint": "https://other/token",
            });
            document[name] = value;
            Endpoints::read(&document, "https://login")
        };
        for (name, value, cause) in [
            ("issuer", json!("https://login/"), "calls itself"),
            ("issuer", Value::Null, "no discovery document"),
            ("jwks_uri", json!("http://login/keys"), "https://"),
            ("jwks_uri", json!("file:///keys"), "https://"),
            ("token_endpoint", json!("http://login/token"), "https://"),
            ("token_endpoint", Value::Null, "names no token_endpoint"),
            ("authorization_endpoint", json!("javascript:a"), "https://"),
        ] {
            let error = read(name, value).unwrap_err();
            assert!(error.contains(cause), "{name}: {error}");
        }
        let plain = read("revocation_endpoint", json!("http://login/revoke")).unwrap();
        assert!(plain.revocation.is_none() && plain.offers_offline_scope);
        assert!(!plain.wants_secret_in_form && !plain.offers_fragment);
        let google = read("scopes_supported", json!(["openid"])).unwrap();
        assert!(!google.offers_offline_scope && google.takes_consent_prompt);
        let entra = read("msgraph_host", json!("graph.example")).unwrap();
        assert!(!entra.takes_consent_prompt);
    }
}
