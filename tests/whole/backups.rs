//! Backups on a bad day, with real nodes and a `file://` store.

mod contents;
mod expiry;
mod histories;
mod losses;
mod topics;

use std::fs;
use std::path::Path;

use crate::lab::Lab;
use crate::restore::restore;
use crate::tiering::SETTINGS;

pub(crate) fn lab_with(settings: &[&str]) -> Lab {
    Lab::with(&[&SETTINGS[..], settings].concat())
}

fn three_with(settings: &[&str]) -> Lab {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &[&SETTINGS[..], settings].concat());
    lab
}

/// Makes a backup, and returns its id.
pub(crate) fn back_up(lab: &Lab) -> String {
    lab.json("backup now")["moment_ms"].to_string()
}

/// A running cluster from a backup of `old`, and the report of the restore.
fn restored(old: &Lab, flags: &str) -> (Lab, String) {
    let mut new = Lab::alone();
    let flags = format!(
        "{flags} -c remote.storage.url=file://{}",
        new.path("store").display()
    );
    let report = restore(old, &new, 1, flags.trim()).succeeded();
    new.listen("PLAINTEXT", &SETTINGS);
    (new, report)
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[7] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}
