//! Finds the settings of features that are turned off. Templates often carry such settings, so only
//! `ottla node config` mentions them.

use std::collections::BTreeMap;

use ottla_config::NodeConfig;
use ottla_config::keys::broker_keys;
use ottla_config::security::HTTP_LISTENER;

/// The name prefixes of the settings for tiered storage and backups.
const OBJECT_STORE_PREFIXES: [&str; 5] = [
    "backup.",
    "follower.fetch.last.tiered.",
    "log.local.retention.",
    "log.remote.",
    "remote.",
];

/// Why a setting that ottla supports does nothing on this node.
pub(super) fn reason(config: &NodeConfig, name: &str) -> Option<&'static str> {
    let key = broker_keys::find_given(name)?.name;
    let security = &config.security;
    let scope = name
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split('.').next());
    let applies_to = |listener: &str| scope.is_none_or(|it| it.eq_ignore_ascii_case(listener));
    let listeners = security.listeners.iter().chain([&security.quorum]);
    let mut listeners = listeners.filter(|it| applies_to(&it.name));
    match key {
        // These are the switches themselves, or apply to the object store and to the nodes' own
        // logins too.
        "backup.enable"
        | "remote.log.storage.system.enable"
        | "remote.storage.url"
        | "sasl.server.max.receive.size"
        | "ssl.allow.legacy.certificates" => None,
        "super.users" | "allow.everyone.if.no.acl.found" => security
            .authorizer
            .is_none()
            .then_some("without authorizer.class.name"),
        _ if key.starts_with("ssl.") => {
            let has_tls = listeners.any(|it| it.tls.is_some())
                || (security.https.is_some() && applies_to(HTTP_LISTENER));
            (!has_tls).then_some("on listeners without TLS")
        }
        _ if key.starts_with("sasl.") => listeners
            .all(|it| it.sasl.mechanisms.is_empty())
            .then_some("on listeners without SASL"),
        _ if OBJECT_STORE_PREFIXES
            .iter()
            .any(|start| key.starts_with(start)) =>
        {
            config
                .remote
                .for_source()
                .url
                .is_none()
                .then_some("without remote.storage.url")
        }
        _ => None,
    }
}

/// One note for each feature. It leaves out the settings that one of the `earlier` notes is about.
pub(super) fn notes(config: &NodeConfig, earlier: &[String]) -> Vec<String> {
    let given = || config.values.iter().map(|(name, _)| name);
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for name in given().filter(|name| config.is_used(name)) {
        if let Some(reason) = reason(config, name)
            && !earlier.iter().any(|note| note.starts_with(name))
        {
            by_reason.entry(reason).or_default().push(name);
        }
    }
    let notes = by_reason.into_iter().map(|(reason, names)| {
        let verb = if names.len() == 1 { "has" } else { "have" };
        format!("{} {verb} no effect {reason}", names.join(", "))
    });
    let is_unscheduled = config.remote.url.is_some()
        && !config.remote.backup.is_enabled
        && given().any(|name| name.starts_with("backup.") && name != "backup.enable");
    let unscheduled = "no backups are scheduled without backup.enable=true, so the backup settings \
        apply only to the backups of `ottla backup now`";
    notes
        .chain(is_unscheduled.then(|| unscheduled.to_owned()))
        .collect()
}
