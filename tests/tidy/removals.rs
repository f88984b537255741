//! R11: only the judge's executor removes records (decision 0042).
//!
//! Clippy rejects the calls that `clippy.toml` lists. These tests keep that list complete, and keep
//! other files from silencing it.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const EXECUTOR: &str = "src/replica/driver/remove.rs";

/// The files of the storage crate that remove records.
const REMOVING_FILES: [&str; 4] = [
    "storage/src/log/retention.rs",
    "storage/src/log/truncate.rs",
    "storage/src/log_dir/remove.rs",
    "storage/src/log_dir/retain.rs",
];

/// Their public functions that remove nothing.
const HARMLESS: [&str; 6] = [
    "has_expired_below",
    "idle_at",
    "look_up",
    "producer_expiry_due",
    "retention_due",
    "roll_if_passed",
];

/// Other types have methods with these names too, so only Clippy can tell such calls apart.
const AMBIGUOUS: [&str; 4] = ["delete", "purge", "retain", "set_aside"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// The names of the storage functions that Clippy rejects.
fn guarded() -> BTreeSet<String> {
    let list = read("clippy.toml");
    let paths = list
        .split('"')
        .filter(|it| it.starts_with("ottla_storage::"));
    paths
        .map(|it| it.rsplit("::").next().unwrap().to_owned())
        .collect()
}

/// The Rust files below `dir` that are not tests.
fn product_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.file_stem().is_some_and(|it| it == "tests") {
            continue;
        }
        if path.is_dir() {
            files.extend(product_files(&path));
        } else if path.extension().is_some_and(|it| it == "rs") {
            files.push(path);
        }
    }
    files
}

#[test]
fn clippy_knows_every_storage_function_that_removes_records() {
    let text = REMOVING_FILES.map(read).concat();
    let names = text
        .split("pub fn ")
        .skip(1)
        .map(|it| it.split(['(', '<']).next().unwrap());
    let removing: BTreeSet<_> = names
        .filter(|it| !HARMLESS.contains(it))
        .map(str::to_owned)
        .collect();
    assert_eq!(
        removing,
        guarded(),
        "list each function in clippy.toml, or in HARMLESS"
    );
}

#[test]
fn only_the_executor_removes_records() {
    let guarded = guarded();
    let mut files = product_files(&root().join("src"));
    files.retain(|path| {
        let text = read(path);
        let has_directories = text.contains("LogDir") || text.contains("directories");
        let evades_clippy = has_directories && text.contains("clippy::disallowed_methods");
        let mut names = guarded
            .iter()
            .filter(|it| evades_clippy || !AMBIGUOUS.contains(&it.as_str()));
        text.contains("Repair::Skip")
            || names
                .any(|it| text.contains(&format!(".{it}(")) || text.contains(&format!("::{it}(")))
    });
    assert_eq!(
        files,
        [root().join(EXECUTOR)],
        "add a reason to src/replica/core/judge.rs instead of removing records directly"
    );
}
