//! The directory of a cluster's files, and which of them a run may write
//! (docs/formats/cluster-directory.md).
//!
//! - An *original*, such as a secret, is written once. If it is lost, a new one would lock nodes or
//!   clients out, so the run fails.
//! - Any other file is *generated* from the layout and the originals. It is replaced only if it has
//!   not been edited since a run wrote it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::private_file;
use ottla_config::source::file::read_text;
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::{clients, keys, server};

pub(super) const MANIFEST: &str = "cluster.json";
const FORMAT: u32 = 1;
/// The comments that 0.1.5 wrote instead of today's. A file keeps them until its settings change,
/// because a new comment is no reason to install it again.
const REWORDED: [(&str, &str); 2] = [
    (
        "Change it with that command.",
        "Add broker.rack to name its zone.",
    ),
    ("For the Java client from 2.7 on,", "For the Java client,"),
];

#[derive(Clone, Default, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    layout: Layout,
    originals: BTreeSet<String>,
    /// The CRC-32 of the text that was last generated for each file.
    generated: BTreeMap<String, u32>,
    /// The checksums of the files that a run is writing. They stay in the manifest if the run is
    /// interrupted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pending: BTreeMap<String, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Update,
    /// The operator has edited the file, so the new text goes to `FILE.new`.
    Propose,
}

#[derive(Serialize)]
pub(super) struct Change {
    pub(super) file: String,
    pub(super) action: Action,
    #[serde(skip)]
    text: String,
    #[serde(skip)]
    replaced: Option<Vec<u8>>,
}

impl Change {
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// The text that was last generated, unless the file was missing or edited.
    pub(super) fn replaced_text(&self) -> Option<&str> {
        let replaced = self.replaced.as_deref();
        str::from_utf8(replaced.filter(|_| self.action == Action::Update)?).ok()
    }

    pub(super) fn is_swapped_with(&self, other: &Self) -> bool {
        let takes_from =
            |to: &Self, from: &Self| from.replaced.as_deref() == Some(to.text.as_bytes());
        takes_from(self, other) && takes_from(other, self)
    }
}

/// Undoes what git or an editor on Windows does to a text.
fn as_generated(bytes: &[u8]) -> Vec<u8> {
    let mut text = bytes
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(bytes)
        .to_vec();
    text.retain(|byte| *byte != b'\r');
    text
}

/// Whether the directory has the files of a cluster, or those of some nodes.
fn has_cluster_files(root: &Path) -> bool {
    let inner = fs::read_dir(root)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path());
    let mut files = inner
        .chain([root.to_owned()])
        .filter_map(|it| fs::read_to_string(it.join(server::FILE)).ok());
    root.join(clients::ADMIN).exists()
        || root.join(keys::AUTHORITY).exists()
        || files.any(|it| it.contains(server::TITLE))
}

/// `last` is the checksum of the text that was generated before `wanted`.
fn decide(present: Option<&[u8]>, last: Option<u32>, wanted: &[u8]) -> Option<Action> {
    let is_last = |text| last == Some(crc32fast::hash(text));
    match present {
        None => Some(Action::Create),
        Some(present) if present == wanted || is_last(wanted) => None,
        Some(present) if is_last(present) => Some(Action::Update),
        Some(_) => Some(Action::Propose),
    }
}

pub(super) struct Directory {
    root: PathBuf,
    /// `None` before the first run.
    stored_text: Option<String>,
    stored: Manifest,
    next: Manifest,
    pub(super) changes: Vec<Change>,
    /// The generated files that the operator has changed.
    pub(super) edited: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

impl Directory {
    pub(super) fn open(root: &Path) -> Result<Self> {
        let path = root.join(MANIFEST);
        let stored_text = manifest_text(&path)?;
        let mut stored: Manifest = if let Some(text) = &stored_text {
            serde_json::from_str(text).with_context(|| {
                format!(
                    "{} is not valid: correct it, or restore your copy",
                    path.display()
                )
            })?
        } else {
            // Without this check, the next node would be treated as the first one and would create
            // a second cluster.
            ensure!(
                !has_cluster_files(root),
                "{} is missing, but the directory has the files of a cluster: restore it, or see \"If the directory is lost\" \
                 in docs/cluster-files.md; a new cluster needs another directory",
                path.display()
            );
            Manifest {
                format: FORMAT,
                ..Manifest::default()
            }
        };
        ensure!(
            stored.format == FORMAT,
            "{} has the format {}: use a newer release of ottla",
            path.display(),
            stored.format
        );
        for (file, checksum) in std::mem::take(&mut stored.pending) {
            if fs::read(root.join(&file))
                .is_ok_and(|it| crc32fast::hash(&as_generated(&it)) == checksum)
            {
                stored.generated.insert(file, checksum);
            }
        }
        Ok(Self {
            root: root.to_owned(),
            stored_text,
            next: stored.clone(),
            stored,
            changes: Vec::new(),
            edited: BTreeSet::new(),
            warnings: Vec::new(),
        })
    }

    /// The layout before this run.
    pub(super) const fn layout(&self) -> &Layout {
        &self.stored.layout
    }

    /// The files that earlier runs have written.
    pub(super) fn generated_earlier(&self) -> impl Iterator<Item = &str> {
        self.stored.generated.keys().map(String::as_str)
    }

    pub(super) fn name(&self) -> String {
        let name = self.root.file_name().and_then(|it| it.to_str());
        name.unwrap_or("cluster").to_owned()
    }

    pub(super) fn path(&self, file: impl AsRef<Path>) -> PathBuf {
        self.root.join(file)
    }

    pub(super) fn read(&self, file: &str) -> Result<Option<Vec<u8>>> {
        let path = self.path(file);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read
                .map(Some)
                .with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Whether the file exists, no matter whether a run or the operator created it. Fails if a
    /// recorded original is missing.
    pub(super) fn has_original(&mut self, file: &str) -> Result<bool> {
        let exists = self.read(file)?.is_some();
        ensure!(
            exists || !self.stored.originals.contains(file),
            "{} is missing, and a new one would not fit the cluster: restore it from your copy, or from a machine that uses it",
            self.path(file).display()
        );
        if exists {
            self.next.originals.insert(file.to_owned());
        }
        Ok(exists)
    }

    pub(super) fn add_original(&mut self, file: &str, text: String) {
        self.next.originals.insert(file.to_owned());
        self.add_file(file, text);
    }

    /// Writes a file that later runs do not need.
    pub(super) fn add_file(&mut self, file: &str, text: String) {
        self.changes.push(Change {
            file: file.to_owned(),
            action: Action::Create,
            text,
            replaced: None,
        });
    }

    pub(super) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(super) fn generate(&mut self, file: &str, mut text: String) -> Result<()> {
        let last = self.next.generated.get(file).copied();
        let earlier = REWORDED
            .iter()
            .fold(text.clone(), |text, (new, old)| text.replace(new, old));
        if last == Some(crc32fast::hash(earlier.as_bytes())) {
            text = earlier;
        }
        self.next
            .generated
            .insert(file.to_owned(), crc32fast::hash(text.as_bytes()));
        let present = self.read(file)?.as_deref().map(as_generated);
        let action = decide(present.as_deref(), last, text.as_bytes());
        let is_edited = action.is_none() && present.as_deref() != Some(text.as_bytes());
        let is_proposed = self
            .read(&proposal(file))?
            .is_some_and(|it| as_generated(&it) == text.as_bytes());
        if is_edited || action == Some(Action::Propose) {
            self.edited.insert(file.to_owned());
        }
        if action == Some(Action::Propose) || (is_edited && is_proposed) {
            self.warnings.push(format!(
                "you have edited {}, so it lacks a change: take that from {}, and then delete that file",
                self.path(file).display(),
                self.path(proposal(file)).display()
            ));
        }
        self.changes.extend(action.map(|action| Change {
            file: file.to_owned(),
            action,
            text,
            replaced: present,
        }));
        Ok(())
    }

    /// Records the layout in the manifest first and the written files last, so that repeating an
    /// interrupted run completes it.
    pub(super) fn write(&self, layout: &Layout) -> Result<()> {
        let lock = || {
            private_file::create_directory(&self.root)?;
            let directory = File::open(&self.root)?;
            // NFS cannot lock a directory. The comparison below still catches most overlapping
            // runs.
            let _ = directory.lock();
            anyhow::Ok(directory)
        };
        let _lock = lock().with_context(|| format!("cannot write to {}", self.root.display()))?;
        let path = self.path(MANIFEST);
        ensure!(
            manifest_text(&path)? == self.stored_text,
            "another command has changed {} meanwhile: run this one again",
            path.display()
        );
        let save = |manifest: &Manifest| {
            let manifest = Manifest {
                layout: layout.clone(),
                ..manifest.clone()
            };
            private_file::write(&path, &(serde_json::to_string_pretty(&manifest)? + "\n"))
        };
        save(&Manifest {
            pending: self.next.generated.clone(),
            ..self.stored.clone()
        })?;
        for change in &self.changes {
            let path = match change.action {
                Action::Create | Action::Update => self.path(&change.file),
                Action::Propose => self.path(proposal(&change.file)),
            };
            private_file::write(&path, &change.text)?;
        }
        save(&self.next)
    }
}

fn proposal(file: &str) -> String {
    format!("{file}.new")
}

fn manifest_text(path: &Path) -> Result<Option<String>> {
    let exists = path
        .try_exists()
        .with_context(|| format!("cannot read {}", path.display()))?;
    Ok(exists.then(|| read_text(path)).transpose()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_is_as_it_was_generated_is_replaced() {
        for (present, last, expected) in [
            (None, None, Some(Action::Create)),
            (None, Some("new"), Some(Action::Create)),
            (Some("new"), None, None),
            (Some("new"), Some("old"), None),
            (Some("old"), Some("old"), Some(Action::Update)),
            (Some("edited"), Some("new"), None),
            (Some("edited"), Some("old"), Some(Action::Propose)),
            (Some("foreign"), None, Some(Action::Propose)),
        ] {
            let checksum = last.map(|it: &str| crc32fast::hash(it.as_bytes()));
            assert_eq!(
                decide(present.map(str::as_bytes), checksum, b"new"),
                expected,
                "{present:?} {last:?}"
            );
        }
    }
}
