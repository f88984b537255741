//! This build opens the data that each earlier release wrote, and answers as that release did.
//!
//! `tests/README.md` describes the files in `tests/released`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;

use crate::lab::Lab;
use crate::lab::run::ottla;

const EVERY_NODE: &str = "[every node]";
const NOT_IN_BACKUP: &str = "[not in the backup]";
const AFTER_KILL: &str = "[after the kill]";
const WITH_LOGIN: &str = "[with a login]";

#[test]
fn the_data_of_a_stopped_node_of_each_release_opens() {
    for release in Release::all() {
        let mut lab = release.unpack("stopped.tar.gz");
        release.start(&mut lab, "PLAINTEXT");
        release.check(&lab, EVERY_NODE);
        release.check(&lab, NOT_IN_BACKUP);
        let has_users = lab.path("password.txt").exists();
        if has_users {
            release.start(&mut lab, "SASL_PLAINTEXT");
            release.check(&lab, WITH_LOGIN);
        }
    }
}

#[test]
fn the_data_of_a_killed_node_of_each_release_opens() {
    for release in Release::all() {
        let mut lab = release.unpack("killed.tar.gz");
        release.start(&mut lab, "PLAINTEXT");
        release.check(&lab, EVERY_NODE);
        release.check(&lab, NOT_IN_BACKUP);
        release.check(&lab, AFTER_KILL);
    }
}

#[test]
fn the_backup_of_each_release_is_restored() {
    let mut restored = 0;
    for release in Release::all() {
        let mut lab = release.unpack("stopped.tar.gz");
        let has_backup = lab.path("store").exists();
        if !has_backup {
            continue;
        }
        lab.wipe(1);
        release.restore(&lab);
        release.start(&mut lab, "PLAINTEXT");
        release.check(&lab, EVERY_NODE);
        restored += 1;
    }
    assert!(restored > 0, "no release has a backup");
}

/// The directory of one release in `tests/released`.
struct Release(PathBuf);

impl Release {
    fn all() -> Vec<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        let list = fs::read_to_string(root.join("releases.txt")).unwrap();
        let rows = list.lines().filter(|line| !line.starts_with('#'));
        let releases: Vec<_> = rows.map(|row| Self(root.join(&row[..7]))).collect();
        assert!(!releases.is_empty(), "releases.txt names no release");
        releases
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap()
    }

    /// A lab with the files of an archive. Its node does not run yet.
    fn unpack(&self, archive: &str) -> Lab {
        let archive = self.0.join(archive);
        eprintln!("opening {}", archive.display());
        let lab = Lab::alone();
        let packed = GzDecoder::new(File::open(archive).unwrap());
        tar::Archive::new(packed).unpack(lab.path("")).unwrap();
        lab
    }

    fn start(&self, lab: &mut Lab, protocol: &str) {
        let settings = self.read("settings.txt");
        lab.listen(protocol, &settings.lines().collect::<Vec<_>>());
    }

    /// Makes the node's data directory from the backup in the lab's object store.
    fn restore(&self, lab: &Lab) {
        let data = lab.data(1);
        let here = data.parent().unwrap().to_str().unwrap();
        let store = format!("file://{here}/store");
        let settings = self.read("settings.txt").replace("{}", here);
        let mut words = vec!["cluster", "restore", "--from", &store];
        words.extend(["--data", data.to_str().unwrap()]);
        for setting in settings.lines() {
            words.extend(["--config", setting]);
        }
        ottla(&words).succeeded();
    }

    /// Runs the commands of one section of `expected.txt`, and compares what they print.
    fn check(&self, lab: &Lab, section: &str) {
        let steps = steps(&self.read("expected.txt"), section);
        assert!(!steps.is_empty(), "expected.txt has no {section}");
        for step in steps {
            let printed = lab.run(&step.command, &step.input);
            if step.command.ends_with(" --json") {
                let expected = serde_json::from_str(&step.printed).unwrap();
                let mut found = serde_json::from_str(&printed).unwrap();
                keep_comparable(&mut found, &expected);
                assert_eq!(found, expected, "{section} {}", step.command);
            } else {
                assert_eq!(printed, step.printed, "{section} {}", step.command);
            }
        }
    }
}

/// A command of `ottla`, its standard input, and what it must print.
struct Step {
    command: String,
    input: String,
    printed: String,
}

fn steps(text: &str, section: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut is_in_section = false;
    for line in text.lines() {
        if line.starts_with('[') {
            is_in_section = line == section;
            continue;
        }
        if !is_in_section || line.is_empty() {
            continue;
        }
        let (kind, rest) = line.split_at(2);
        match kind {
            "$ " => steps.push(Step {
                command: rest.to_owned(),
                input: String::new(),
                printed: String::new(),
            }),
            "< " => steps.last_mut().unwrap().input.extend([rest, "\n"]),
            "  " => steps.last_mut().unwrap().printed.extend([rest, "\n"]),
            _ => panic!("expected.txt has a line of no known kind: {line}"),
        }
    }
    steps
}

/// Removes the fields that are not expected, and the settings that topics inherit. A later release
/// may have more of both.
fn keep_comparable(found: &mut Value, expected: &Value) {
    match (found, expected) {
        (Value::Object(fields), Value::Object(expected)) => {
            fields.retain(|name, _| expected.contains_key(name));
            if let Some(Value::Array(settings)) = fields.get_mut("configs") {
                settings.retain(|setting| setting["source"] == "DYNAMIC_TOPIC_CONFIG");
            }
            for (name, value) in fields {
                keep_comparable(value, &expected[name]);
            }
        }
        (Value::Array(items), Value::Array(expected)) => {
            for (item, expected) in items.iter_mut().zip(expected) {
                keep_comparable(item, expected);
            }
        }
        _ => {}
    }
}
