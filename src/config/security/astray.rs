//! Finds per-listener security settings whose names are slightly misspelt. Kafka ignores them, and
//! the listener is then less secure than the operator believes.

use crate::keys::broker_keys;
use crate::keys::security_keys::{self, LISTENER_PREFIX, access_keys};
use crate::suggest::distance;
use crate::{ConfigError, StaticConfig};

/// The largest edit distance at which a name counts as a typo of another.
const TYPO_MAX: usize = 2;
const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];

/// `listeners` are the names of this node's listeners. `declared` is its protocol map, which may
/// also name those of other nodes.
pub(super) fn check(
    values: &StaticConfig,
    listeners: &[String],
    declared: &str,
) -> Result<(), ConfigError> {
    let is_declared = |name: &str| {
        declared.split(',').any(|entry| {
            entry
                .split(':')
                .next()
                .unwrap_or_default()
                .trim()
                .to_ascii_lowercase()
                == name
        })
    };
    for (name, value) in values.iter() {
        let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
            continue;
        };
        let (listener, key) = rest.split_once('.').unwrap_or((rest, ""));
        let is_own = listeners
            .iter()
            .any(|one| one.eq_ignore_ascii_case(listener));
        // Skip the settings of GSSAPI, which Kafka has and ottla does not.
        let is_of_other_mechanism = key
            .split_once('.')
            .is_some_and(|(first, _)| first == "gssapi");
        let is_key = || {
            broker_keys::find_given(name).is_some_and(|found| {
                key == found.name
                    || key.split_once('.').is_some_and(|(first, last)| {
                        MECHANISMS.contains(&first) && last == found.name
                    })
            })
        };
        // Allow only one edit, because two edits already turn `internal` into `external`.
        let is_near = || {
            listeners
                .iter()
                .any(|own| distance(&own.to_ascii_lowercase(), &listener.to_ascii_lowercase()) <= 1)
        };
        // Nodes often share one file and number their listeners, so a name with a digit is not
        // taken for a typo.
        let is_of_other_node = !is_own
            && is_key()
            && (is_declared(listener)
                || listener.contains(|c: char| c.is_ascii_digit())
                || !is_near());
        if is_of_other_mechanism || is_of_other_node {
            continue;
        }
        if let Some(meant) = nearest(rest, listeners).filter(|meant| meant != rest) {
            return Err(ConfigError::UnknownKey {
                key: name.to_owned(),
                origin: value.origin.clone(),
                suggestion: Some(format!("{LISTENER_PREFIX}{meant}")),
            });
        }
    }
    Ok(())
}

/// The per-listener setting that `given` matches exactly or with a typo. Neither name includes the
/// `listener.name.` prefix.
fn nearest(given: &str, listeners: &[String]) -> Option<String> {
    // Ignore differences in separators, because those are easy to get wrong in the names of
    // environment variables.
    let plain = |name: &str| name.to_ascii_lowercase().replace(['_', '-'], ".");
    let typed = plain(given);
    let of_nodes = [
        security_keys::SUPER_USERS.name,
        security_keys::CLUSTER_SECRET_FILE.name,
        security_keys::AUDIT_LOG.name,
    ];
    let keys = access_keys().filter(|key| !of_nodes.contains(key));
    let scoped = keys.flat_map(|key| {
        let mechanisms = MECHANISMS.iter().filter(move |_| !key.starts_with("ssl."));
        mechanisms
            .map(move |mechanism| format!("{mechanism}.{key}"))
            .chain([key.to_owned()])
    });
    let names = scoped.flat_map(|key| {
        listeners
            .iter()
            .map(move |listener| format!("{}.{key}", listener.to_ascii_lowercase()))
    });
    let near = names.filter(|name| name.len().abs_diff(given.len()) <= TYPO_MAX);
    let ranked = near.map(|name| (name != given, distance(&typed, &plain(&name)), name));
    ranked
        .filter(|(_, edits, _)| *edits <= TYPO_MAX)
        .min()
        .map(|(_, _, name)| name)
}
