//! Keeps web pages away from the listener. A page of another site sends its `Origin`; one whose name was pointed at this machine
//! (DNS rebinding) sends that name as `Host`.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;

/// The names under which the listener answers, in lower case.
#[derive(Debug)]
pub(super) struct Hosts(Vec<String>);

impl Hosts {
    pub(super) fn new(mut names: Vec<String>) -> Self {
        names.push("localhost".to_owned());
        Self(names.iter().map(|name| normal(name)).collect())
    }

    /// The reason if the request is refused.
    pub(super) fn check(&self, headers: &HeaderMap) -> Result<(), String> {
        let text = |name| {
            headers
                .get(name)
                .map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase())
        };
        // Every browser sends a host; the health checks of some load balancers don't.
        let host = text(HOST);
        if let Some(host) = host.as_ref().filter(|host| !self.allows(host)) {
            return Err(format!(
                "{host:?} is not a name of this node: use its IP address, or add the name to http.allowed.hosts"
            ));
        }
        let is_same = |origin: &str| {
            origin
                .split_once("://")
                .is_some_and(|(_, site)| Some(site) == host.as_deref())
        };
        match text(ORIGIN) {
            Some(origin) if !is_same(&origin) => {
                Err(format!("requests from pages of {origin:?} are refused"))
            }
            _ => Ok(()),
        }
    }

    fn allows(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else {
            return false;
        };
        let name = normal(authority.host());
        let matches = |allowed: &String| match allowed.strip_prefix('*') {
            Some(domain) if domain.is_empty() || domain.starts_with('.') => name.ends_with(domain),
            _ => *allowed == name,
        };
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || self.0.iter().any(matches)
    }
}

fn normal(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_known_names_pass_unless_another_site_asks() {
        let hosts = Hosts::new(vec!["Kafka-1".to_owned(), "*.svc.example".to_owned()]);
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
            assert_eq!(hosts.check(&headers).is_ok(), passes, "{host:?} {origin:?}");
        }
    }
}
