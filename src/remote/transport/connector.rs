//! Builds an HTTP client from the options of `object_store`. That library requests one client for
//! the store, and one for each source of credentials.

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use ottla_config::RemoteConfig;
use ottla_config::security::tls::Store;
use ottla_security::{http, tls};
use reqwest::{NoProxy, Proxy};

use super::Transport;
use super::silence::TimeoutStretch;

type Built<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The `store` name that identifies this module's errors among those of `object_store`. These
/// errors never quote a value.
pub(crate) const OPTIONS: &str = "HTTP client";

/// The clouds' metadata services. A proxy would see the credentials that they return, or fetch the
/// credentials of its own machine.
const NEVER_PROXIED: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";

/// The variables that name another local source of credentials.
const CREDENTIAL_AGENTS: [&str; 4] = [
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_METADATA_ENDPOINT",
    "AZURE_MSI_ENDPOINT",
    "IDENTITY_ENDPOINT",
];

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    inactivity_timeout: Duration,
    allows_legacy: bool,
    /// The path of a file with additional CA certificates.
    bundle: Option<String>,
    /// The clients of a store share this, because loading the system's CA certificates is slow.
    tls: Arc<OnceLock<rustls::ClientConfig>>,
}

/// The value of an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    Some(std::env::var(name).ok()?.trim().to_owned()).filter(|it| !it.is_empty())
}

/// Parses a boolean option in the same way as `object_store`.
pub(crate) fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_ascii_lowercase()))
}

/// The value of an option, unless it is the library's default. The library's default timeouts are
/// too short for slow links.
fn given(options: &ClientOptions, key: Key) -> Option<String> {
    let default = ClientOptions::new().get_config_value(&key);
    options
        .get_config_value(&key)
        .filter(|it| !it.is_empty() && Some(it) != default.as_ref())
}

impl Connector {
    pub(crate) fn new(config: &RemoteConfig, bundle: Option<String>) -> Self {
        Self {
            inactivity_timeout: config.request_timeout,
            allows_legacy: config.allows_legacy_certificates,
            bundle,
            tls: Arc::default(),
        }
    }

    fn tls(&self, options: &ClientOptions) -> Built<rustls::ClientConfig> {
        if let Some(known) = self.tls.get() {
            return Ok(known.clone());
        }
        if is_true(given(options, Key::AllowInvalidCertificates)) {
            tracing::warn!(
                "ALLOW_INVALID_CERTIFICATES has no effect: name the store's certificate or its authority in SSL_CERT_FILE"
            );
        }
        let bundle = self.bundle.iter().map(|path| Store::File(path.into()));
        let of_proxy = given(options, Key::ProxyCaCertificate)
            .map(|pem| Store::Text("PROXY_CA_CERTIFICATE", pem.into()));
        let config = tls::client_trusting(
            &bundle.chain(of_proxy).collect::<Vec<_>>(),
            !is_true(given(options, Key::NoSystemCertificates)),
            self.allows_legacy,
        )?;
        Ok(self.tls.get_or_init(|| config).clone())
    }

    fn transport(&self, options: &ClientOptions) -> Built<Transport> {
        let time = |key: Key| {
            let time = given(options, key).map(|it| humantime::parse_duration(&it));
            time.transpose()
                .map_err(|_| format!("the option {} needs a time such as 10s", key.as_ref()))
        };
        let inactivity_timeout = time(Key::ReadTimeout)?.unwrap_or(self.inactivity_timeout);
        let mut builder = http::builder(self.tls(options)?);
        if let Some(name) = given(options, Key::UserAgent) {
            builder = builder.user_agent(name);
        }
        #[cfg(target_os = "linux")]
        {
            builder = builder
                .tcp_user_timeout(ottla_platform::uses_linux_calls().then_some(inactivity_timeout));
        }
        if let Some(time) = time(Key::Timeout)? {
            builder = builder.timeout(time);
        }
        if let Some(time) = time(Key::ConnectTimeout)? {
            builder = builder.connect_timeout(time);
        }
        if let Some(time) = time(Key::PoolIdleTimeout)? {
            builder = builder.pool_idle_timeout(time);
        }
        if let Some(count) = given(options, Key::PoolMaxIdlePerHost) {
            builder = builder.pool_max_idle_per_host(
                count
                    .parse()
                    .map_err(|_| "the option pool_max_idle_per_host needs a number")?,
            );
        }
        let proxies = proxies(options)?;
        Ok(Transport {
            has_proxy: !proxies.is_empty(),
            client: proxies
                .into_iter()
                .fold(builder, reqwest::ClientBuilder::proxy)
                .build()?,
            inactivity_timeout,
            stretch: TimeoutStretch::default(),
            allows_http: is_true(given(options, Key::AllowHttp)),
        })
    }
}

/// The proxies, in order of precedence. The HTTP client could read the variables itself, but it
/// would not exclude the metadata services.
fn proxies(options: &ClientOptions) -> Built<Vec<Proxy>> {
    let usual = |name: &str| variable(name).or_else(|| variable(&name.to_ascii_lowercase()));
    let excluded = given(options, Key::ProxyExcludes)
        .or_else(|| usual("NO_PROXY"))
        .unwrap_or_default();
    if excluded == "*" {
        return Ok(Vec::new());
    }
    let agents = CREDENTIAL_AGENTS.map(|name| {
        Some(
            reqwest::Url::parse(&usual(name)?)
                .ok()?
                .host_str()?
                .trim_matches(['[', ']'])
                .to_owned(),
        )
    });
    let excluded: Vec<_> = agents
        .into_iter()
        .flatten()
        .chain([NEVER_PROXIED.to_owned(), excluded])
        .collect();
    let excluded = NoProxy::from_string(&excluded.join(","));
    let all = [
        given(options, Key::ProxyUrl).map(Proxy::all),
        usual("HTTPS_PROXY").map(Proxy::https),
        usual("HTTP_PROXY").map(Proxy::http),
        usual("ALL_PROXY").map(Proxy::all),
    ];
    let mut proxies = Vec::new();
    for proxy in all.into_iter().flatten() {
        let proxy = proxy.map_err(|_| {
            "the proxy in the environment is not a valid URL: percent-encode special characters in \
             its password"
        })?;
        proxies.push(proxy.no_proxy(excluded.clone()));
    }
    Ok(proxies)
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        self.transport(options)
            .map(HttpClient::new)
            .map_err(|source| object_store::Error::Generic {
                store: OPTIONS,
                source,
            })
    }
}
