//! Damages the files of a node that is down, as a bad disk or a restored backup does.
//!
//! Only one node is damaged at a time, and only after all replicas were in sync, so every committed
//! record keeps an intact copy.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::rng::Rng;

const SECTOR_BYTES: usize = 512;
/// The largest number of logs that are damaged at once.
const LOGS_MAX: u64 = 4;
/// Reserved space. These files are large, hold only zeros, and are created again when they are
/// missing.
const RESERVES: [&str; 2] = [".ballast", "spare.log"];

/// What a disk does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    FlipBit,
    ZeroSector,
    Shorten,
    Remove,
}

impl Harm {
    const ALL: [Self; 4] = [Self::FlipBit, Self::ZeroSector, Self::Shorten, Self::Remove];

    /// Returns the new contents of a file, or `None` if the file is lost.
    fn apply(self, mut bytes: Vec<u8>, rng: &mut Rng) -> Option<Vec<u8>> {
        // The quorum's segments end in megabytes of zeros, where damage would go unnoticed.
        let used = bytes.iter().rposition(|byte| *byte != 0)? + 1;
        let position = rng.index(used);
        match self {
            Self::FlipBit => *bytes.get_mut(position)? ^= 1 << rng.below(8),
            Self::ZeroSector => bytes
                .chunks_mut(SECTOR_BYTES)
                .nth(position / SECTOR_BYTES)?
                .fill(0),
            Self::Shorten => bytes.truncate(position),
            Self::Remove => return None,
        }
        Some(bytes)
    }
}

/// Damages one file in each of a few logs, and sometimes one file of the whole node. Returns a
/// description of each damage. `is_busy` recognises the names of the logs that clients use most.
pub(super) fn damage(
    data: &[PathBuf],
    is_busy: fn(&str) -> bool,
    rng: &mut Rng,
) -> io::Result<Vec<String>> {
    let mut logs = Vec::new();
    let mut own = Vec::new();
    for dir in data {
        for path in entries(dir)?.into_iter().filter(|path| !is_stray(path)) {
            if path.join("partition.metadata").exists() {
                logs.push(path);
            } else {
                own.extend(files(&path)?);
            }
        }
    }
    let mut chosen = Vec::new();
    for _ in 0..=rng.below(LOGS_MAX) {
        // Most logs belong to short-lived topics, but clients read those of the workload most
        // closely.
        let wants_workload = rng.chance(70);
        let fits = |log: &&PathBuf| !wants_workload || is_busy(name(log));
        let Some(log) = choose(logs.iter().filter(fits).cloned().collect(), rng) else {
            continue;
        };
        let mut candidates = files(&log)?;
        if rng.chance(60) {
            candidates.retain(|path| path.extension().is_some_and(|end| end == "log"));
        }
        chosen.extend(choose(candidates, rng));
        logs.retain(|other| *other != log);
    }
    if rng.chance(50) {
        chosen.extend(choose(own, rng));
    }
    chosen.iter().map(|path| harm(path, rng)).collect()
}

/// Copies a directory with everything below it, except for reserved space.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for path in entries(from)? {
        let target = to.join(name(&path));
        if path.is_dir() {
            copy(&path, &target)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}

fn harm(path: &Path, rng: &mut Rng) -> io::Result<String> {
    let harm = choose(Harm::ALL.into(), rng).unwrap_or(Harm::Remove);
    let harm = if let Some(bytes) = harm.apply(fs::read(path)?, rng) {
        fs::write(path, bytes)?;
        harm
    } else {
        fs::remove_file(path)?;
        Harm::Remove
    };
    Ok(format!("{harm:?} {}", path.display()))
}

fn choose<T>(mut candidates: Vec<T>, rng: &mut Rng) -> Option<T> {
    (!candidates.is_empty()).then(|| candidates.swap_remove(rng.index(candidates.len())))
}

fn name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}

/// The entries of a directory in the order of their names, without reserved space.
fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !RESERVES.contains(&name(path)));
    paths.sort_unstable();
    Ok(paths)
}

/// Whether a directory is a log that its node has set aside, and no longer reads.
pub(super) fn is_stray(path: &Path) -> bool {
    name(path).contains("-stray")
}

/// The files at or below a path, without those that a node has set aside.
pub(super) fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if path.extension().is_some_and(|end| end == "aside") {
        return Ok(found);
    }
    if path.is_dir() {
        for entry in entries(path)? {
            found.extend(files(&entry)?);
        }
    } else {
        found.push(path.to_owned());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_harm_hits_the_used_part_of_a_file() {
        let mut file = vec![7; 700];
        file.resize(100_000, 0);
        for seed in 0..20 {
            for harm in Harm::ALL {
                let harmed = harm.apply(file.clone(), &mut Rng::new(seed));
                let start = harmed.as_ref().and_then(|bytes| bytes.get(..700));
                assert_ne!(start, file.get(..700), "{harm:?}, seed {seed}");
            }
        }
    }
}
