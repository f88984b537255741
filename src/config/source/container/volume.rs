//! Chooses the data directory of a container whose settings name none. Pure.
//!
//! The image's own directory is always a volume, but perhaps an anonymous one that is lost with the
//! container. A volume at a path of Kafka's images is always deliberate, so a new node prefers it.
//! A node never switches from a directory with data to an empty one. If that data is Kafka's, the
//! storage layer refuses to start on it.

use std::path::Path;

/// The data directories of Apache's, Confluent's and Bitnami's images, each with the parent
/// directories that people mount instead.
const KAFKA_DIRS: [(&str, &[&str]); 4] = [
    ("/var/lib/kafka/data", &["/var/lib/kafka"]),
    ("/bitnami/kafka/data", &["/bitnami/kafka", "/bitnami"]),
    ("/tmp/kraft-combined-logs", &[]),
    ("/tmp/kafka-logs", &[]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Contents {
    /// No node has used the directory.
    Nothing,
    Ottla,
    /// The data is Kafka's, incomplete or unreadable. A node should fail there instead of starting
    /// empty elsewhere.
    Other,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice<'a> {
    pub(super) dir: &'a str,
    pub(super) unused: Vec<&'a str>,
}

/// The directories on volumes that Kafka might have used. The value of `log.dir` is only a
/// candidate like the others, because the image's default has always overridden it.
pub(super) fn mounted<'a>(
    default: &str,
    log_dir: Option<&'a str>,
    mounts: &[String],
) -> Vec<&'a str> {
    let mut volumes: Vec<&str> = Vec::new();
    for (dir, parents) in KAFKA_DIRS {
        if mounts
            .iter()
            .any(|mount| mount == dir || parents.contains(&mount.as_str()))
        {
            volumes.push(dir);
        }
    }
    if let Some(dir) = log_dir {
        let path = Path::new(dir);
        let is_mounted = mounts
            .iter()
            .any(|mount| mount != "/" && path.starts_with(mount));
        let is_covered =
            path.starts_with(default) || volumes.iter().any(|it| Path::new(it) == path);
        if is_mounted && !is_covered {
            volumes.push(dir);
        }
    }
    volumes
}

/// The mounts at paths of Kafka's images that contain none of `dirs`, which is a value of
/// `log.dirs`.
pub(super) fn unused_by<'a>(dirs: &str, mounts: &'a [String]) -> Vec<&'a str> {
    let is_for_kafka = |mount: &str| {
        KAFKA_DIRS
            .iter()
            .any(|(dir, parents)| mount == *dir || parents.contains(&mount))
    };
    let is_used = |mount: &Path| {
        let mut paths = dirs.split(',').map(|dir| Path::new(dir.trim()));
        paths.any(|dir| dir.starts_with(mount))
    };
    mounts
        .iter()
        .map(String::as_str)
        .filter(|mount| is_for_kafka(mount) && !is_used(Path::new(mount)))
        .collect()
}

/// Chooses the data directory from `default` and `volumes`. Fails with the candidates if there is
/// no reason to prefer one of them.
pub(super) fn choose<'a>(
    default: &'a str,
    mut volumes: Vec<&'a str>,
    contents: impl Fn(&str) -> Contents,
) -> Result<Choice<'a>, Vec<&'a str>> {
    let mut candidates = volumes.clone();
    if volumes.is_empty() || contents(default) != Contents::Nothing {
        // An older image creates an empty cluster in its own directory. That cluster must not hide
        // the real one after the next upgrade.
        candidates.retain(|dir| contents(dir) == Contents::Ottla);
        candidates.insert(0, default);
    } else if volumes.iter().any(|dir| contents(dir) != Contents::Nothing) {
        candidates.retain(|dir| contents(dir) != Contents::Nothing);
    }
    let [dir] = candidates[..] else {
        return Err(candidates);
    };
    volumes.retain(|volume| *volume != dir);
    Ok(Choice {
        dir,
        unused: volumes,
    })
}

#[cfg(test)]
mod tests {
    use super::Contents::{Nothing, Other, Ottla};
    use super::*;

    const OWN: &str = "/data";
    const KAFKA: &str = "/var/lib/kafka/data";
    const BITNAMI: &str = "/bitnami/kafka/data";

    #[test]
    fn only_a_directory_on_a_volume_is_a_candidate() {
        for (mounts, log_dir, expected) in [
            ("/ /data /tmp /var/lib /bitnami/kafka/config", None, ""),
            (KAFKA, None, KAFKA),
            ("/var/lib/kafka /var/lib/kafka/data", None, KAFKA),
            ("/bitnami", None, BITNAMI),
            ("/bitnami/kafka", None, BITNAMI),
            ("/tmp/kafka-logs", None, "/tmp/kafka-logs"),
            ("/ /disk", Some("/disk/logs"), "/disk/logs"),
            ("/ /disk", Some("/disk2"), ""),
            (OWN, Some("/data/logs"), ""),
            (KAFKA, Some("/var/lib/kafka/data/"), KAFKA),
        ] {
            let mounts: Vec<String> = mounts.split(' ').map(str::to_owned).collect();
            let found = mounted(OWN, log_dir, &mounts).join(" ");
            assert_eq!(found, expected, "{mounts:?} {log_dir:?}");
        }
    }

    #[test]
    fn a_volume_for_kafka_is_used_unless_that_would_leave_data_behind() {
        const DIRS: [&str; 3] = [OWN, KAFKA, BITNAMI];
        let uses = |dir, unused| Ok(Choice { dir, unused });
        // Each row lists the contents of the mounted directories, in the order of `DIRS`.
        let table = [
            (vec![Nothing], uses(OWN, vec![])),
            (vec![Nothing, Nothing], uses(KAFKA, vec![])),
            (vec![Nothing, Ottla], uses(KAFKA, vec![])),
            (vec![Nothing, Other], uses(KAFKA, vec![])),
            (vec![Ottla, Nothing], uses(OWN, vec![KAFKA])),
            (vec![Ottla, Other], uses(OWN, vec![KAFKA])),
            (vec![Ottla, Ottla], Err(vec![OWN, KAFKA])),
            (vec![Other, Nothing], uses(OWN, vec![KAFKA])),
            (vec![Other, Ottla], Err(vec![OWN, KAFKA])),
            (vec![Nothing, Nothing, Ottla], uses(BITNAMI, vec![KAFKA])),
            (vec![Nothing, Nothing, Nothing], Err(vec![KAFKA, BITNAMI])),
            (vec![Nothing, Other, Ottla], Err(vec![KAFKA, BITNAMI])),
        ];
        for (row, (held, expected)) in table.into_iter().enumerate() {
            let contents = |dir: &str| held[DIRS.iter().position(|it| *it == dir).unwrap()];
            let volumes = DIRS[1..held.len()].to_vec();
            assert_eq!(choose(OWN, volumes, contents), expected, "row {row}");
        }
    }
}
