//! Suggests the key that was probably meant by a misspelt name.

use crate::keys::security_keys::{self, LISTENER_PREFIX, access_keys};
use crate::keys::{broker_keys, topic_keys};

/// Without this key or the next, a node grants more access than its operator intended, and no
/// client notices.
const AUTHORIZER: &str = security_keys::AUTHORIZER_CLASS_NAME.name;
const CLIENT_AUTH: &str = security_keys::SSL_CLIENT_AUTH.name;

/// The suffix for an error message that suggests a key.
pub(super) fn hint(suggestion: Option<&str>) -> String {
    let directories = [
        broker_keys::LOG_DIR.name,
        broker_keys::LOG_DIRS.name,
        broker_keys::METADATA_LOG_DIR.name,
    ];
    match suggestion {
        // Kafka has ignored the misspelt key, so the data is elsewhere. Correcting it would start
        // the node with an empty directory.
        Some(key) if directories.contains(&key) => {
            "; remove it, and check where the node's data is with `ottla node config`".to_owned()
        }
        Some(key) => format!("; did you mean {key}?"),
        None => String::new(),
    }
}

/// The nearest broker key, when one is near enough to be meant.
pub(super) fn broker_key(typo: &str) -> Option<String> {
    // If the name is a topic setting, suggest the broker setting that provides its default.
    if let Some(synonym) = topic_keys::find(typo).and_then(|key| key.synonyms.first()) {
        return Some(synonym.broker.to_owned());
    }
    nearest(typo, broker_keys::all().into_iter().map(|key| key.name))
}

/// The key that enables ACLs or client certificates, if `name` is a misspelling of it and `value`
/// enables something. Such a name must not be ignored.
pub(super) fn access_key(name: &str, value: &str) -> Option<String> {
    if is_off(value) {
        return None;
    }
    let meant = if let Some(rest) = name.strip_prefix(LISTENER_PREFIX) {
        let scope = rest
            .strip_suffix(CLIENT_AUTH)
            .and_then(|scope| scope.strip_suffix('.'));
        let (listener, key) = scope
            .map(|scope| (scope, CLIENT_AUTH))
            .or_else(|| rest.split_once('.'))?;
        let is_meant = key == "client.auth" || nearest(key, [CLIENT_AUTH].into_iter()).is_some();
        // An underscore in a variable's name has become a dot.
        let listener = listener.to_ascii_lowercase().replace('.', "_");
        is_meant.then(|| format!("{LISTENER_PREFIX}{listener}.{CLIENT_AUTH}"))?
    } else if name == "authorizer.class" {
        AUTHORIZER.to_owned()
    } else {
        nearest(name, [AUTHORIZER, CLIENT_AUTH].into_iter())?
    };
    (meant != name).then_some(meant)
}

/// The security setting of which `name` is a slight misspelling, if `value` enables something.
pub(super) fn security_key(name: &str, value: &str) -> Option<String> {
    if is_off(value) {
        return None;
    }
    nearest(name, access_keys()).filter(|meant| (1..=2).contains(&distance(name, meant)))
}

fn is_off(value: &str) -> bool {
    matches!(value.trim(), "" | "none")
}

/// The nearest topic key.
pub(super) fn topic_key(typo: &str) -> Option<String> {
    nearest(
        typo,
        topic_keys::TOPIC_KEYS.iter().map(|entry| entry.key.name),
    )
}

/// The nearest of some names, when one is near enough to be meant.
pub(super) fn nearest(typo: &str, names: impl Iterator<Item = &'static str>) -> Option<String> {
    // Longer input cannot be a typo of a key, and computing the distance takes quadratic time.
    if typo.len() > 128 {
        return None;
    }
    let typo = typo.to_ascii_lowercase().replace(['_', '-'], ".");
    let limit = 1 + typo.len() / 6;
    names
        .map(|name| (distance(&typo, name), name))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, name)| name.to_owned())
}

/// Levenshtein's distance between two ASCII-ish texts, by bytes.
pub(super) fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        if let Some(first) = row.first_mut() {
            *first = left;
        }
        for (y, cell) in b.bytes().zip(row.iter_mut().skip(1)) {
            let substituted = diagonal + usize::from(x != y);
            diagonal = *cell;
            left = substituted.min(*cell + 1).min(left + 1);
            *cell = left;
        }
    }
    row.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_counts_edits() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", "abc"), 0);
    }

    #[test]
    fn only_near_keys_are_suggested() {
        assert_eq!(topic_key("retention.mss").as_deref(), Some("retention.ms"));
        assert_eq!(broker_key("log_dirs").as_deref(), Some("log.dirs"));
        assert_eq!(broker_key("nothing.like.this.exists.anywhere"), None);
    }
}
