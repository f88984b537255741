//! Checks that people can sign in at each console, and that no single node is needed for that.

use std::sync::Arc;

use ottla_cli_base::login::{Console, ConsoleUrl, Trust};
use ottla_client::{Cluster, Security};
use ottla_config::keys::key::list_items;
use tokio::task::JoinSet;

use super::report::{Check, Notes};

const URLS: &str = "oidc.console.url";
const CONSOLE: &str = "http.console";

/// What one broker's settings say about signing in.
#[derive(Default)]
pub(super) struct Entry {
    urls: Vec<ConsoleUrl>,
    is_console_off: bool,
}

impl Entry {
    pub(super) fn of(settings: &[(String, String)]) -> Self {
        let value = |key| {
            settings
                .iter()
                .find(|it| it.0 == key)
                .map(|it| it.1.as_str())
        };
        let listed = list_items(value(URLS).unwrap_or_default()).into_iter();
        Self {
            urls: listed.filter_map(|it| it.parse().ok()).collect(),
            is_console_off: value(CONSOLE) == Some("off"),
        }
    }
}

/// A URL that fails is only a warning, because this machine need not reach the addresses that people
/// use.
pub(super) async fn check(
    entries: &[Entry],
    cluster: &Cluster,
    security: &Arc<Security>,
    notes: &mut Notes,
) {
    let mut urls = Vec::new();
    for url in entries.iter().flat_map(|it| &it.urls) {
        if !urls.contains(url) {
            urls.push(url.clone());
        }
    }
    if !urls.is_empty() && entries.iter().all(|it| it.is_console_off) {
        let problem = format!("nobody can sign in, because {CONSOLE} is off on all brokers");
        let cure = format!("give {CONSOLE} another value on the nodes that {URLS} leads to");
        return notes.find(Check::Settings, problem, cure);
    }
    let hosts: Vec<_> = cluster.brokers.iter().map(|it| it.host.as_str()).collect();
    if let Some(url) = only_node(&urls, &hosts) {
        notes.warn(format!(
            "people can sign in and renew their logins only at {url}, so they all depend on that node: list the console of each \
             node in {URLS}, and register those as redirect URIs (docs/company-login.md)"
        ));
    }
    let trust = Trust::Brokers(security.clone());
    let probe = |url| Console::new(url, Some(trust.clone())).probe();
    let probes: JoinSet<_> = urls.into_iter().map(probe).collect();
    for error in probes.join_all().await.into_iter().filter_map(Result::err) {
        notes.warn(format!(
            "this machine cannot sign in at one of the consoles: {error}"
        ));
    }
}

/// The only URL, if it names one of several nodes. Any other host may be a load balancer.
fn only_node<'a>(urls: &'a [ConsoleUrl], hosts: &[&str]) -> Option<&'a ConsoleUrl> {
    let [url] = urls else { return None };
    let is_node = hosts.iter().any(|it| it.eq_ignore_ascii_case(url.host()));
    (is_node && hosts.len() > 1).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_url_of_one_of_several_nodes_is_a_risk() {
        for (urls, hosts, is_risk) in [
            ("https://H1:9644/", &["h1", "h2"][..], true),
            ("https://[::1]:9644/", &["::1", "h2"], true),
            ("https://h1:9644/", &["h1"], false),
            ("https://balancer/", &["h1", "h2"], false),
            ("https://h1:9644/ https://h2:9644/", &["h1", "h2"], false),
        ] {
            let urls: Vec<_> = urls.split(' ').map(|it| it.parse().unwrap()).collect();
            assert_eq!(only_node(&urls, hosts).is_some(), is_risk, "{urls:?}");
        }
    }
}
