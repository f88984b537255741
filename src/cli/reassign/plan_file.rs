//! Plans in files: the JSON of `kafka-reassign-partitions.sh`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_telemetry::listing::listed;
use serde::{Deserialize, Serialize};

use ottla_cli_base::extent::Name;
use ottla_cli_base::input_file::{self, WithUnknownKeys, whole, wholes};
use ottla_cli_base::output::{Stdout, classify};
use ottla_cli_base::say;

/// The line that `--generate` prints before the plan. People often save the whole output.
const PROPOSED: &str = "Proposed partition reassignment configuration";
/// The only version that there is.
const VERSION: i32 = 1;
/// Each partition of a plan takes up to a kilobyte while it is checked and reported.
const PARTITIONS_MAX: usize = 200_000;
const REPLICAS_MAX: usize = 5 * PARTITIONS_MAX;
/// The value that leaves the choice of directory to the broker.
const ANY: &str = "any";

/// The target placement of partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PlanFile {
    #[serde(default = "version", deserialize_with = "whole")]
    version: i32,
    /// The cluster that the plan was made for. Kafka's tool neither writes nor reads this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster_id: Option<String>,
    partitions: Vec<Target>,
}

/// The target placement of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) topic: String,
    #[serde(deserialize_with = "whole")]
    pub(super) partition: i32,
    /// The preferred leader first.
    #[serde(deserialize_with = "wholes")]
    pub(super) replicas: Vec<i32>,
    /// The directory of each replica on its broker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    log_dirs: Vec<Box<str>>,
}

const fn version() -> i32 {
    VERSION
}

impl Target {
    pub(super) fn new(topic: String, partition: i32, replicas: Vec<i32>) -> Self {
        Self {
            topic,
            partition,
            replicas,
            log_dirs: Vec::new(),
        }
    }

    pub(super) fn name(&self) -> Name {
        (self.topic.clone(), self.partition)
    }

    /// The brokers for which the plan names a directory, each with that path.
    pub(super) fn directories(&self) -> impl Iterator<Item = (i32, &str)> {
        let replicas = self.replicas.iter().copied();
        let chosen = replicas.zip(self.log_dirs.iter().map(AsRef::as_ref));
        chosen.filter(|(_, path)| *path != ANY)
    }
}

impl PlanFile {
    pub(super) fn new(cluster_id: Option<String>, partitions: Vec<Target>) -> Self {
        Self {
            version: VERSION,
            cluster_id,
            partitions,
        }
    }

    /// Returns the plan's partitions. Fails if the plan was made for another cluster.
    pub(super) fn targets_for(self, cluster_id: &str) -> Result<Vec<Target>> {
        if let Some(other) = self.cluster_id.filter(|id| id != cluster_id) {
            bail!(
                "the plan was made for cluster {other}, and this is {cluster_id}: check --bootstrap, or take \"cluster_id\" out of the file"
            );
        }
        Ok(self.partitions)
    }

    /// Reads a file, or the standard input for `-`.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let name = path.display();
        let bytes =
            input_file::read(path).with_context(|| format!("cannot read the plan {name}"))?;
        let (plan, unknown) = Self::parse(&bytes)
            .with_context(|| format!("{name} is not a valid reassignment plan"))?;
        // Kafka's tool ignores such keys, so they are not an error.
        if !unknown.is_empty() {
            say(&format!(
                "warning: unknown keys in {name} are ignored: {}. A plan has version, cluster_id \
                 and partitions, and a partition has topic, partition, replicas and log_dirs",
                listed(&unknown)
            ));
        }
        Ok(plan)
    }

    /// Also returns the unknown keys.
    fn parse(bytes: &[u8]) -> Result<(Self, BTreeSet<String>)> {
        // A byte-order mark selects UTF-16, which some editors and shells write.
        let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
        let text = text.split_once(PROPOSED).map_or(&*text, |(_, plan)| plan);
        let WithUnknownKeys::<Self>(plan, unknown) = input_file::json(text)?;
        let replicas: usize = plan.partitions.iter().map(|it| it.replicas.len()).sum();
        ensure!(
            plan.partitions.len() <= PARTITIONS_MAX && replicas <= REPLICAS_MAX,
            "it has more than {PARTITIONS_MAX} partitions or {REPLICAS_MAX} replicas: split it"
        );
        ensure!(
            plan.version == VERSION,
            "its version is {}, and only {VERSION} is supported",
            plan.version
        );
        let mut named = BTreeSet::new();
        for target in &plan.partitions {
            let topic = &target.topic;
            let partition = target.partition;
            if !named.insert((topic, partition)) {
                bail!("it names {topic}-{partition} twice");
            }
            let replicas = target.replicas.len();
            let dirs = target.log_dirs.len();
            ensure!(
                dirs == 0 || dirs == replicas,
                "it has {dirs} log_dirs for the {replicas} replicas of {topic}-{partition}"
            );
        }
        Ok((plan, unknown))
    }

    pub(super) fn print(&self) -> Result<()> {
        let mut out = Stdout::lock();
        let printed = serde_json::to_writer(&mut out, self).map_err(io::Error::from);
        let printed = printed.and_then(|()| writeln!(out));
        printed.and_then(|()| out.flush()).map_err(classify)
    }

    /// Writes a rollback plan. Refuses to replace a file with other content, because that may be
    /// the only way to undo an earlier reassignment.
    pub(super) fn write_rollback(&self, path: &Path) -> Result<()> {
        ensure!(
            !has_content(path) || Self::read(path).is_ok_and(|old| old == *self),
            "{} already exists, and may be the rollback plan of another reassignment: remove it, or choose another name",
            path.display()
        );
        self.write(path)
    }

    /// Writes the plan to a file. A different plan in that file is kept under another name, and
    /// other content is refused.
    pub(super) fn write(&self, path: &Path) -> Result<()> {
        let name = path.display();
        if has_content(path) {
            let Ok(old) = Self::read(path) else {
                bail!(
                    "{name} already exists, and is not a reassignment plan: remove it, or choose another name"
                );
            };
            if old == *self {
                return Ok(());
            }
            set_aside(path)?;
        }
        let file = fs::File::create(path).with_context(|| format!("cannot create {name}"))?;
        let mut file = io::BufWriter::new(file);
        serde_json::to_writer(&mut file, self)
            .map_err(io::Error::from)
            .and_then(|()| file.write_all(b"\n"))
            .and_then(|()| file.flush())
            .with_context(|| format!("cannot write {name}"))
    }
}

/// Renames an earlier plan to the first free name `FILE.N`, because it may be a rollback plan or
/// belong to moves in progress.
fn set_aside(path: &Path) -> Result<()> {
    let name = path.display();
    let free = (1..=u16::MAX)
        .map(|number| format!("{name}.{number}"))
        .find(|other| !Path::new(other).exists())
        .with_context(|| format!("there are too many earlier versions of {name}: remove some"))?;
    fs::rename(path, &free).with_context(|| format!("cannot rename {name} to {free}"))?;
    say(&format!(
        "note: the earlier plan in {name} is now in {free}"
    ));
    Ok(())
}

fn has_content(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.len() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> PlanFile {
        PlanFile::new(None, vec![Target::new("orders".to_owned(), 3, vec![2, 1])])
    }

    #[test]
    fn plans_read_as_people_save_them() {
        let bare = r#"{"partitions":[{"topic":"orders","partition":3,"replicas":[2,1]}]}"#;
        let with_dirs = r#"{"version":1,"partitions":[{"topic":"orders","partition":3,"replicas":[2,1],"log_dirs":["any","any"]}]}"#;
        let whole_output = format!(
            "Current partition replica assignment\r\n{{\"version\":1,\"partitions\":[]}}\r\n\r\n{PROPOSED}\r\n{bare}\r\n"
        );
        assert_eq!(PlanFile::parse(bare.as_bytes()).unwrap().0, plan());
        assert_eq!(
            PlanFile::parse(format!("\u{feff}{bare}\n").as_bytes())
                .unwrap()
                .0,
            plan()
        );
        assert_eq!(PlanFile::parse(whole_output.as_bytes()).unwrap().0, plan());
        let read = PlanFile::parse(with_dirs.as_bytes()).unwrap().0;
        assert_eq!(read.partitions[0].replicas, [2, 1]);
        assert_eq!(read.partitions[0].directories().next(), None);
        let chosen = with_dirs.replacen("any", "/data/1", 1);
        let read = PlanFile::parse(chosen.as_bytes()).unwrap().0;
        let chosen: Vec<_> = read.partitions[0].directories().collect();
        assert_eq!(chosen, [(2, "/data/1")]);
    }

    #[test]
    fn what_a_plan_can_not_say_is_refused() {
        let partition = r#"{"topic":"a","partition":0,"replicas":[1]}"#;
        let twice = format!(r#"{{"partitions":[{partition},{partition}]}}"#);
        let too_few =
            r#"{"partitions":[{"topic":"a","partition":0,"replicas":[1,2],"log_dirs":["/data"]}]}"#;
        let newer = r#"{"version":2,"partitions":[]}"#;
        for text in [&*twice, too_few, newer, "", "{}"] {
            assert!(PlanFile::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn misspelt_keys_and_an_empty_file_are_named() {
        let text = br#"{"clusterid":"c","partitions":[{"topic":"a","partition":0,"replicas":[1],"logdirs":["/d"]}]}"#;
        assert_eq!(
            Vec::from_iter(PlanFile::parse(text).unwrap().1),
            ["clusterid", "logdirs"]
        );
        for text in ["", " \n# later\n"] {
            let error = PlanFile::parse(text.as_bytes()).unwrap_err();
            assert!(error.to_string().contains("empty"), "{error}");
        }
    }

    #[test]
    fn a_hash_starts_a_comment_only_outside_strings() {
        let text = br#"{"partitions":[ # Bob's
            /* " # */ {"topic":"a","partition":0,"replicas":[1],"log_dirs":["/d\" #1//\\"]}]} # c"#;
        assert_eq!(
            PlanFile::parse(text).unwrap().0.partitions[0].log_dirs,
            ["/d\" #1//\\".into()]
        );
    }

    #[test]
    fn a_plan_reads_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("plan.json");
        plan().write(&path).unwrap();
        assert_eq!(PlanFile::read(&path).unwrap(), plan());
    }

    #[test]
    fn a_plan_may_have_comments_and_quoted_numbers() {
        let text = "```json\n# Monday\n{\"version\":\"1\", // always\n\"partitions\":[/* one \
            */{\"topic\":\"orders\",\"partition\":3.0,\"replicas\":[\"2\",1,]},]}\n```";
        assert_eq!(PlanFile::parse(text.as_bytes()).unwrap().0, plan());
        for (right, wrong) in [
            ("3.0", "3.5"),
            ("\"2\",", "2 "),
            ("\"2\"", "\"two\""),
            ("3.0", "4294967299"),
        ] {
            assert!(
                PlanFile::parse(text.replace(right, wrong).as_bytes()).is_err(),
                "{wrong}"
            );
        }
    }
}
