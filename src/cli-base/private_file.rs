//! Writes files that only their owner can read.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use ottla_platform::file::sync_all;

pub fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates or replaces the file in one step, and creates its directory if that is missing.
pub fn write(path: &Path, text: &str) -> Result<()> {
    // Resolve symbolic links. People link their configuration files to a repository, and the rename
    // must not replace the link.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let draft = path.with_added_extension(format!("{:x}.new", rand::random::<u64>()));
    let write = || {
        let directory = path.parent().ok_or(io::ErrorKind::InvalidFilename)?;
        create_directory(directory)?;
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        file.write_all(text.as_bytes())?;
        sync_all(&file)?;
        fs::rename(&draft, &path)?;
        sync_all(&File::open(directory)?)
    };
    write()
        .inspect_err(|_| drop(fs::remove_file(&draft)))
        .with_context(|| format!("cannot write {}", path.display()))
}
