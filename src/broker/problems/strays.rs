//! Measures the logs that no replica uses.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use ottla_platform::sync::Mutex;
use ottla_storage::log_dir::LogDir;

/// The size of each stray log, by data directory and name. A stray log changes only if an operator
/// removes files, so it is measured again only when its directory has been modified.
#[derive(Debug, Default)]
pub(crate) struct StraySizes(Mutex<BTreeMap<PathBuf, Measured>>);

type Measured = BTreeMap<(String, SystemTime), u64>;

impl StraySizes {
    /// The size of each stray log in a data directory. This blocks on the disk.
    pub(crate) fn of(&self, dir: &LogDir) -> Vec<u64> {
        let known = self.0.lock().get(dir.path()).cloned().unwrap_or_default();
        let mut measured = Measured::new();
        for (_, name) in dir.strays() {
            let path = dir.path().join(&name);
            let Ok(modified) = fs::metadata(&path).and_then(|it| it.modified()) else {
                continue;
            };
            let key = (name, modified);
            let bytes = known.get(&key).copied();
            measured.insert(key, bytes.unwrap_or_else(|| size_of_files(&path)));
        }
        let sizes = measured.values().copied().collect();
        self.0.lock().insert(dir.path().to_owned(), measured);
        sizes
    }
}

/// The index files of a killed node are sparse, so a file counts with no more than its blocks.
fn size_of_files(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| entry.metadata().ok());
    files.map(|it| it.len().min(it.blocks() * 512)).sum()
}
