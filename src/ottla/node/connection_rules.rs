//! Updates the connection limits when the node's settings or the IP quotas change.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;

use crate::broker::Broker;
use crate::config::LiveConfig;
use crate::metadata::image::QuotasImage;
use crate::metadata::quota::EntityName;
use crate::net::{ConnectionQuota, ConnectionRules};

/// Builds the connection rules from the settings and quotas. This may block on DNS lookups.
pub(super) fn build_rules(live: &LiveConfig, quotas: &QuotasImage) -> ConnectionRules {
    let mut rules = ConnectionRules {
        count_max: live.connections_max as usize,
        per_ip_max: live.connections_per_ip_max as usize,
        rate: live.connection_rate.map(f64::from),
        ..ConnectionRules::default()
    };
    for (host, count) in live.connections_by_host.iter().flatten() {
        rules
            .count_by_ip
            .extend(resolve_host(host).map(|ip| (ip, *count as usize)));
    }
    // Treat every quota of an IP address as a connection rate, because an IP address can have no
    // other kind of quota.
    for (entity, _, rate) in quotas.iter() {
        match &entity.ip {
            Some(EntityName::Default) => rules.per_ip_rate = Some(rate.get()),
            Some(EntityName::Named(host)) => rules
                .rate_by_ip
                .extend(resolve_host(host).map(|ip| (ip, rate.get()))),
            None => {}
        }
    }
    rules
}

fn resolve_host(host: &str) -> impl Iterator<Item = IpAddr> {
    let found = (host, 0).to_socket_addrs();
    let found = found.inspect_err(|error| {
        tracing::warn!(host, %error, "an entry of max.connections.per.ip.overrides has no effect, \
            because its host name does not resolve");
    });
    found
        .into_iter()
        .flatten()
        .map(|address| address.ip().to_canonical())
}

pub(super) async fn keep_rules_updated(broker: Arc<Broker>, quota: Arc<ConnectionQuota>) {
    let mut settings = broker.live.subscribe();
    let mut versions = broker.metadata.versions();
    let mut applied = None;
    loop {
        let live = settings.borrow_and_update().clone();
        let quotas = broker.metadata.load().quotas().clone();
        let now = (live.clone(), quotas.digest());
        if applied.replace(now.clone()) != Some(now)
            && let Ok(rules) =
                tokio::task::spawn_blocking(move || build_rules(&live, &quotas)).await
        {
            quota.set(rules);
        }
        let changed = tokio::select! {
            changed = settings.changed() => changed,
            changed = versions.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}
