//! Keeps web pages away from the listener. A page of another site sends its `Origin`; one whose
//! name was pointed at this machine (DNS rebinding) sends that name as `Host`.
//!
//! A proxy may change `Host`, so that it differs from the `Origin` of the listener's own pages. Two
//! other headers then show that a request stays within its origin. A rebound page can send both, so
//! they count only if the origin has an allowed name.
//!
//! - `Sec-Fetch-Site`, which no script can set. Browsers send it only to HTTPS and loopback
//!   addresses.
//! - [`SECRET`], whose value the console reads with a GET. Another origin cannot read it, even if a
//!   proxy allows CORS: a GET whose answer it could read has an `Origin`, and is refused here. The
//!   browser's own requests for the console's scripts have an `Origin` but cannot have this header,
//!   so they pass without it. Those files hold no data.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use subtle::ConstantTimeEq as _;

use crate::config::Secret;

const FETCH_SITE: &str = "sec-fetch-site";
/// Sent by `web/api.js`.
const SECRET: &str = "x-ottla-secret";

#[derive(Debug)]
pub(super) struct Hosts {
    /// The names under which the listener answers, in lower case.
    names: Vec<String>,
    secret: Secret,
}

impl Hosts {
    pub(super) fn new(mut names: Vec<String>, secret: Secret) -> Self {
        names.push("localhost".to_owned());
        Self {
            names: names.iter().map(|name| normal(name)).collect(),
            secret,
        }
    }

    /// The reason if the request is refused.
    pub(super) fn check(&self, headers: &HeaderMap, is_console_file: bool) -> Result<(), String> {
        // Every browser sends a host; the health checks of some load balancers don't.
        let host = text(headers, HOST.as_str());
        if let Some(host) = host.as_ref().filter(|host| !self.allows(host)) {
            return Err(format!(
                "{host:?} is not a name of this node: use its IP address, or add the name to http.allowed.hosts"
            ));
        }
        let Some(origin) = text(headers, ORIGIN.as_str()) else {
            return Ok(());
        };
        self.check_origin(&origin, &host.unwrap_or_default(), headers, is_console_file)
            .map_err(|why| format!("requests from pages of {origin:?} are refused: {why}"))
    }

    fn check_origin(
        &self,
        origin: &str,
        host: &str,
        headers: &HeaderMap,
        is_console_file: bool,
    ) -> Result<(), String> {
        let fetch_site = text(headers, FETCH_SITE).unwrap_or_default();
        // This comes first, because a `Host` that has lost its port equals the origin of a page on
        // the default port.
        let is_foreign = matches!(fetch_site.as_str(), "same-site" | "cross-site");
        let site = origin.split_once("://").map(|(_, site)| site);
        let Some(site) = site.filter(|site| !is_foreign && !site.is_empty()) else {
            return Err("only the node's own pages may call it".to_owned());
        };
        if site == host {
            return Ok(());
        }
        let is_known = if fetch_site == "same-origin" {
            self.allows(site)
        } else if is_console_file || self.has_secret(headers) {
            // A rebound page can read the secret and pass it on, so an arbitrary IP address is not
            // enough here.
            name_of(site).is_some_and(|name| self.lists(&name) || Some(name) == name_of(host))
        } else {
            // Only a console sends a secret, and each node has its own.
            let for_console = if headers.contains_key(SECRET) {
                ", or send all calls of a console to the same node"
            } else {
                ""
            };
            return Err(format!(
                "the Host header is {host:?}; if a proxy has changed it, make the proxy forward it with its port{for_console}"
            ));
        };
        if !is_known {
            return Err(
                "if this is a proxy in front of the node, add its name to http.allowed.hosts"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn has_secret(&self, headers: &HeaderMap) -> bool {
        let secret = self.secret.expose().as_bytes();
        let sent = headers.get(SECRET);
        sent.is_some_and(|it| it.as_bytes().ct_eq(secret).into())
    }

    fn allows(&self, host: &str) -> bool {
        let is_address = |name: &str| name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        name_of(host).is_some_and(|name| is_address(&name) || self.lists(&name))
    }

    fn lists(&self, name: &str) -> bool {
        self.names
            .iter()
            .any(|allowed| match allowed.strip_prefix('*') {
                Some(domain) if domain.is_empty() || domain.starts_with('.') => {
                    name.ends_with(domain)
                }
                _ => allowed == name,
            })
    }
}

/// The value of a header, in lower case.
fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    let value = headers.get(name)?;
    Some(String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase())
}

/// The name in `NAME` or `NAME:PORT`.
fn name_of(host: &str) -> Option<String> {
    Some(normal(host.parse::<Authority>().ok()?.host()))
}

fn normal(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &[&str]) -> Hosts {
        let names = names.iter().map(ToString::to_string).collect();
        Hosts::new(names, "Sesame".to_owned().into())
    }

    #[test]
    fn addresses_and_known_names_pass_unless_another_site_asks() {
        let hosts = hosts(&["Kafka-1", "*.svc.example"]);
        for (host, origin, passes) in [
            (None, None, true),
            (Some("192.0.2.1:9644"), None, true),
            (Some("[::1]:9644"), None, true),
            (Some("KAFKA-1.:9644"), None, true),
            (Some("a.b.svc.example"), None, true),
            (Some("localhost:9644"), Some("http://localhost:9644"), true),
            (Some("localhost:9644"), Some("http://localhost:3000"), false),
            (Some("localhost"), Some("null"), false),
            (None, Some("null"), false),
            (Some("othersvc.example"), None, false),
            (
                Some("127.0.0.1.example"),
                Some("http://127.0.0.1.example"),
                false,
            ),
            (Some(""), None, false),
        ] {
            let given = [(HOST, host), (ORIGIN, origin)].into_iter();
            let headers = given
                .filter_map(|(name, value)| Some((name, value?.parse().unwrap())))
                .collect();
            assert_eq!(
                hosts.check(&headers, false).is_ok(),
                passes,
                "{host:?} {origin:?}"
            );
        }
    }

    /// The words of `sign` are `console` for the secret, `guess` for a wrong one, `file` for one of
    /// the console's files, and a value of `Sec-Fetch-Site`.
    fn behind_proxy(host: &str, origin: &str, sign: &str) -> Result<(), String> {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        headers.insert(ORIGIN, origin.parse().unwrap());
        for word in sign.split_whitespace() {
            match word {
                "console" => headers.insert(SECRET, "Sesame".parse().unwrap()),
                "guess" => headers.insert(SECRET, origin.parse().unwrap()),
                "file" => continue,
                site => headers.insert(FETCH_SITE, site.parse().unwrap()),
            };
        }
        hosts(&["ui.test"]).check(&headers, sign.contains("file"))
    }

    /// The console's calls were refused if a proxy dropped the port from `Host`, or replaced it.
    #[test]
    fn the_console_passes_a_proxy_that_changes_the_host() {
        for (host, origin, sign) in [
            ("ui.test", "https://ui.test:8443", "same-origin"),
            ("ui.test:443", "https://ui.test", "same-origin"),
            ("127.0.0.1:9644", "https://ui.test", "same-origin"),
            ("127.0.0.1:9644", "https://[2001:db8::1]", "same-origin"),
            ("ui.test", "https://ui.test", ""),
            ("ui.test", "http://ui.test:8080", "file"),
            ("ui.test", "http://ui.test:8080", "console"),
            ("127.0.0.1:9644", "http://ui.test", "console"),
            ("192.0.2.1", "http://192.0.2.1:8080", "console"),
            ("ui.test", "http://ui.test:8080", "console unknown"),
        ] {
            let checked = behind_proxy(host, origin, sign);
            assert_eq!(checked, Ok(()), "{host} {origin} {sign}");
        }
    }

    #[test]
    fn other_origins_and_rebound_names_pass_no_proxy() {
        const OWN: &str = "own pages";
        const PORT: &str = "with its port";
        const LIST: &str = "http.allowed.hosts";
        for (host, origin, sign, advice) in [
            ("ui.test", "https://ui.test:3000", "same-site", OWN),
            ("ui.test", "https://ui.test", "same-site", OWN),
            ("ui.test", "http://ui.test", "cross-site", OWN),
            ("ui.test", "https://ui.test:3000", "console same-site", OWN),
            ("ui.test", "https://ui.test:3000", "file same-site", OWN),
            ("127.0.0.1:9644", "http://bad.test", "file", LIST),
            ("ui.test", "null", "console same-origin", OWN),
            ("ui.test", "http://ui.test:3000", "", PORT),
            ("ui.test", "http://ui.test:3000", "none", PORT),
            ("ui.test", "http://ui.test:3000", "guess", PORT),
            ("127.0.0.1:9644", "http://ui.test", "", PORT),
            ("127.0.0.1:9644", "http://192.0.2.1", "console", LIST),
            ("bad.test", "https://bad.test", "same-origin", LIST),
            ("bad.test", "http://bad.test:8080", "console", LIST),
            ("127.0.0.1:9644", "https://bad.test", "same-origin", LIST),
            ("127.0.0.1:9644", "http://bad.test", "console", LIST),
        ] {
            let checked = behind_proxy(host, origin, sign);
            assert!(
                checked.as_ref().is_err_and(|why| why.contains(advice)),
                "{host} {origin} {sign}: {checked:?}"
            );
        }
    }
}
