//! Refuses to create a data directory whose path looks like a typing mistake. Otherwise the node
//! would start empty, but appear healthy.
//!
//! A directory that exists is always accepted, so `mkdir` overrules this check.

use std::io;
use std::path::{Path, PathBuf};

use ottla_storage::fs::Fs;
use ottla_storage::log_dir::LogDir;

use crate::config::{ConfigError, NodeConfig};

/// A difference between two words in directory names is taken for a typo only if one of the words
/// has at least this length. Shorter words, like the `a` and `b` of `site-a` and `site-b`, usually
/// differ on purpose.
const TYPO_WORD_LENGTH_MIN: usize = 4;

pub(super) fn refuse_mistyped_data_dirs(
    config: &NodeConfig,
    fs: &dyn Fs,
) -> Result<(), Box<ConfigError>> {
    for dir in &config.storage.dirs {
        let is_missing = |path: &&Path| {
            path.file_name().is_some()
                && fs
                    .list(path)
                    .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        let missing: Vec<_> = dir.ancestors().take_while(is_missing).collect();
        let odd = missing
            .iter()
            .find_map(|path| describe_suspicious_characters(path.file_name()?.to_str()?));
        let reason = odd
            .map(|what| format!("its name contains {what}"))
            .or_else(|| {
                let meant = find_similar_data_dir(config, fs, dir, missing.last()?)?;
                Some(format!(
                    "{} has a similar name and holds this node's data",
                    meant.display()
                ))
            });
        if let Some(reason) = reason {
            return Err(Box::new(ConfigError::Conflict {
                key: "log.dirs",
                reason: format!(
                    "the data directory \"{}\" does not exist, and the node does not create it, \
                     because {reason}. Correct the path, or create the directory yourself if you \
                     want it",
                    dir.display()
                ),
            }));
        }
    }
    Ok(())
}

/// Describes the suspicious characters in a directory name, if there are any.
fn describe_suspicious_characters(name: &str) -> Option<&'static str> {
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    if has(&["#", " ;", "; ", " !", " -- "]) {
        Some("a comment, which needs a line of its own")
    } else if has(&["$", "{{"]) || name.starts_with(['~', '%', '<']) {
        Some("a ~, a variable or a placeholder that was not expanded")
    } else if has(&["\"", "\u{201c}", "\u{201d}", "`"])
        || name.starts_with(['\'', '[', '='])
        || name.ends_with('\'')
    {
        Some("a stray quote, bracket or equals sign")
    } else if name.ends_with([':', ';']) || name.trim() != name {
        Some("a blank, colon or semicolon at its end (a comma separates directories)")
    } else if name.contains(|c: char| c.is_control() || c == '\\') {
        Some("a backslash or a control character")
    } else {
        None
    }
}

/// Looks for a directory that holds this node's data and whose path differs from `dir` only by a
/// typo. `first_missing` is `dir` up to and including the first component that does not exist. Only
/// that component is checked for a typo.
fn find_similar_data_dir(
    config: &NodeConfig,
    fs: &dyn Fs,
    dir: &Path,
    first_missing: &Path,
) -> Option<PathBuf> {
    let name = first_missing.file_name()?.to_str()?;
    let rest = dir.strip_prefix(first_missing).ok()?;
    let entries = fs.list(&first_missing.with_file_name(".")).ok()?;
    let near = entries
        .iter()
        .filter(|entry| names_differ_by_typo(name, &entry.name));
    near.map(|entry| first_missing.with_file_name(&entry.name).join(rest))
        .find(|path| {
            !config.storage.dirs.contains(path)
                && LogDir::peek(fs, path).is_some_and(|it| it.node_id == Some(config.node_id.get()))
        })
}

/// Whether one name could be a typo of the other. The names are split into words at `-`, `_` and
/// `.`, and compared ignoring case. At most one word may differ, and only in a way that
/// `words_differ_by_typo` accepts.
fn names_differ_by_typo(one: &str, other: &str) -> bool {
    let words = |name: &str| -> Vec<Vec<u8>> {
        name.to_ascii_lowercase()
            .split(['-', '_', '.'])
            .map(Into::into)
            .collect()
    };
    let one = words(one);
    let other = words(other);
    let mut differing = one.iter().zip(&other).filter(|(one, other)| one != other);
    one.len() == other.len()
        && differing
            .next()
            .is_none_or(|(one, other)| words_differ_by_typo(one, other))
        && differing.next().is_none()
}

fn words_differ_by_typo(one: &[u8], other: &[u8]) -> bool {
    let same = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let a = &one[same..];
    let b = &other[same..];
    let is_letters = a
        .first()
        .into_iter()
        .chain(b.first())
        .all(u8::is_ascii_alphabetic);
    // A different last letter is taken as numbering, and not as a typo, if both letters are in
    // `a..=h` (`diska`, `diskd`) or if they are adjacent in the alphabet (`diskx`, `disky`).
    let is_numbered = matches!((a, b), ([a], [b]) if *a.max(b) <= b'h' || a.abs_diff(*b) == 1);
    let is_wrong = !is_numbered && a.get(1..) == b.get(1..);
    let is_missing = a.get(1..) == Some(b) || b.get(1..) == Some(a);
    let is_swapped =
        matches!((a, b), ([a0, a1, a @ ..], [b0, b1, b @ ..]) if (a0, a1, a) == (b1, b0, b));
    one.len().max(other.len()) >= TYPO_WORD_LENGTH_MIN
        && is_letters
        && (is_wrong || is_missing || is_swapped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_is_distinguished_from_a_deliberately_different_name() {
        for name in [
            "kafka-log",
            "kafak-logs",
            "kafka_logs",
            "Kafka-logs",
            "kafja-logs",
            "kafka-logd",
        ] {
            assert!(names_differ_by_typo(name, "kafka-logs"), "{name}");
        }
        for (one, other) in [
            ("data1", "data2"),
            ("data", "data2"),
            ("site-a", "site-b"),
            ("diska", "diskb"),
            ("diska", "diskd"),
            ("diskx", "disky"),
            ("east", "west"),
            ("data", "data-new"),
        ] {
            assert!(!names_differ_by_typo(one, other), "{one}");
        }
    }

    #[test]
    fn ordinary_names_have_no_suspicious_characters() {
        for name in [
            "Application Support",
            "bob's data",
            "env=prod",
            "2026-01-01T10:00",
            "test[1]",
        ] {
            assert_eq!(describe_suspicious_characters(name), None, "{name}");
        }
    }
}
