//! Builds and parses the names of the subdirectories in a data directory.

use uuid::Uuid;

use crate::ids::LogId;
use crate::journal::LogKey;

pub(crate) const LOCK_FILE: &str = ".lock";
/// The suffix of a log's directory that is waiting to be deleted.
pub(super) const DELETE_SUFFIX: &str = "-delete";
/// The suffix of a log's directory that the node no longer uses, but keeps for an operator to
/// inspect.
pub(super) const STRAY_SUFFIX: &str = "-stray";
/// The suffix of the unfinished copy of a log that is moving here from another data directory.
pub(super) const FUTURE_SUFFIX: &str = "-future";

/// The longest file name that common file systems accept.
const NAME_BYTES_MAX: usize = 255;
/// A topic name is cut to this length in `<topic>~<topic id>-<partition>`, so that the directory
/// name fits `NAME_BYTES_MAX`.
const TOPIC_BYTES_BEFORE_ID_SUFFIX_MAX: usize = 200;

/// The name of a log's subdirectory: `<topic>-<partition>`.
pub(crate) fn log_dir_name(topic: &str, partition: u32) -> String {
    format!("{topic}-{partition}")
}

/// Splits the name of a log's directory into the topic and the partition number.
pub(crate) fn parse_log_dir_name(name: &str) -> Option<(&str, u32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let is_number = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    let partition = is_number.then(|| partition.parse().ok()).flatten()?;
    (!topic.is_empty()).then_some((topic, partition))
}

/// Builds the directory name `<topic>-<partition>.<topic id><suffix>` for a deleted, stray or
/// future log. The topic's name is shortened if the result would be too long for a file name.
pub(super) fn suffixed_dir_name(topic: &str, key: LogKey, suffix: &str) -> String {
    let tail = format!("-{}.{}{suffix}", key.partition, key.log.uuid().simple());
    let room = NAME_BYTES_MAX.saturating_sub(tail.len());
    let mut end = topic.len().min(room);
    while !topic.is_char_boundary(end) {
        end -= 1;
    }
    let (topic, _) = topic.split_at(end);
    format!("{topic}{tail}")
}

/// Builds the substitute topic name `<topic>~<topic id>`, for a log whose directory name is needed
/// by another log. The substitute cannot clash with a real topic, because topic names cannot
/// contain `~`.
pub(super) fn topic_name_with_id_suffix(topic: &str, log: LogId) -> String {
    let (topic, _) = topic.split_at(topic.floor_char_boundary(TOPIC_BYTES_BEFORE_ID_SUFFIX_MAX));
    format!("{topic}~{}", log.uuid().simple())
}

/// Strips the suffix from a name of the form `<topic>~<topic id>`, which a log gets if another log
/// needs its directory name. Returns any other name unchanged.
pub(super) fn strip_topic_id_suffix(topic: &str) -> &str {
    topic.split_once('~').map_or(topic, |(name, _)| name)
}

/// The name that a `-stray` directory had before it was renamed, or `None` for any other directory.
/// A numbered suffix such as `-stray.2` is accepted too.
pub(super) fn original_name_of_stray(name: &str) -> Option<&str> {
    let (renamed, number) = name.rsplit_once(STRAY_SUFFIX)?;
    let is_last = number.is_empty() || number.strip_prefix('.')?.parse::<u32>().is_ok();
    let (former, _) = renamed.rsplit_once('.')?;
    (is_last && is_suffixed_dir_name(renamed, "")).then_some(former)
}

/// Whether `name` has the form `<topic>-<partition>.<topic id><suffix>`.
pub(super) fn is_suffixed_dir_name(name: &str, suffix: &str) -> bool {
    parse_suffixed_dir_name(name, suffix).is_some()
}

/// Extracts the topic id and the partition from a name of the form
/// `<topic>-<partition>.<topic id><suffix>`.
pub(super) fn parse_suffixed_dir_name(name: &str, suffix: &str) -> Option<LogKey> {
    let (log, id) = name.strip_suffix(suffix)?.rsplit_once('.')?;
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_id = id.len() == 32 && id.bytes().all(is_hex);
    let (_, partition) = parse_log_dir_name(log).filter(|_| is_id)?;
    Some(LogKey {
        log: LogId::new(Uuid::try_parse(id).ok()?),
        partition,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_dir_name_splits_at_its_last_dash() {
        assert_eq!(parse_log_dir_name("a-b-12"), Some(("a-b", 12)));
        assert_eq!(parse_log_dir_name("a-b"), None);
        assert_eq!(parse_log_dir_name("-3"), None);
        assert_eq!(parse_log_dir_name("a-3.0f-delete"), None);
    }

    #[test]
    fn the_delete_dir_name_of_the_longest_topic_fits_255_bytes() {
        let key = LogKey {
            log: LogId::new(Uuid::from_u128(7)),
            partition: 99_999,
        };
        let name = suffixed_dir_name(&"t".repeat(249), key, DELETE_SUFFIX);
        assert_eq!(name.len(), 255);
        assert!(name.ends_with("00000000000000000000000000000007-delete"));
        assert_eq!(parse_suffixed_dir_name(&name, DELETE_SUFFIX), Some(key));
        assert!(!is_suffixed_dir_name(&name, STRAY_SUFFIX));
    }

    #[test]
    fn a_delete_dir_name_needs_a_topic_a_partition_and_a_hex_id() {
        let id = "0123456789abcdef0123456789abcdef";
        assert!(is_suffixed_dir_name(
            &format!("a.b-c-3.{id}-delete"),
            DELETE_SUFFIX
        ));
        for other in [
            "old-delete".to_owned(),
            "a-3-delete".to_owned(),
            format!("a.{id}-delete"),
            format!("-3.{id}-delete"),
            format!("a-3.{}-delete", id.to_uppercase()),
            format!("a-3.{id}0-delete"),
        ] {
            assert!(!is_suffixed_dir_name(&other, DELETE_SUFFIX), "{other}");
        }
    }
}
