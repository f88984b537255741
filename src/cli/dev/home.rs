//! Where a local cluster keeps its data, and the ports at which its nodes find each other.

use std::fs;
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

/// The file that holds one port per node, one per line. The ports must not change, because the
/// quorum identifies its members by them.
const PORTS: &str = "quorum-ports";

/// The cluster's directory. A temporary one is removed on drop.
#[derive(Debug)]
pub(super) struct Home {
    path: PathBuf,
    is_temporary: bool,
}

impl Home {
    pub(super) fn open(dir: Option<PathBuf>) -> Result<Self> {
        let is_temporary = dir.is_none();
        // Containers that share a temporary directory also share process ids.
        let of_our_own =
            || std::env::temp_dir().join(format!("ottla-dev-{:016x}", rand::random::<u64>()));
        let path = dir.unwrap_or_else(of_our_own);
        // A temporary directory must be new, because it is removed later with all its contents.
        let made = if is_temporary {
            fs::create_dir(&path)
        } else {
            fs::create_dir_all(&path)
        };
        made.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self { path, is_temporary })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The `--peers` of `count` nodes: the ports of an earlier start, and free ones for nodes that
    /// are new.
    pub(super) fn peers(&self, count: u16) -> Result<String> {
        let file = self.path.join(PORTS);
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", file.display()))?,
        };
        let Ok(mut ports) = text
            .lines()
            .map(str::parse)
            .collect::<Result<Vec<u16>, _>>()
        else {
            bail!(
                "{} is damaged: each line must contain one port number",
                file.display()
            );
        };
        let count = usize::from(count);
        if count < ports.len() {
            // Otherwise the nodes would wait for a majority that includes nodes which were not
            // started.
            bail!(
                "{} holds {} nodes: start at least that many, or use another data directory",
                self.path.display(),
                ports.len()
            );
        }
        ports.extend(free_ports(count - ports.len()).context("cannot find free ports")?);
        // A single node has no quorum listener, and other nodes can join it later.
        if count > 1 {
            let lines: Vec<_> = ports.iter().map(|port| format!("{port}\n")).collect();
            fs::write(&file, lines.concat())
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        let peers = (1..)
            .zip(&ports)
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
        Ok(peers.collect::<Vec<_>>().join(","))
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        if self.is_temporary {
            // Ignore errors, because nothing can be done about a file that cannot be removed.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Keeps every port bound until the last one is found, so that all ports are distinct.
fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let listeners: Vec<_> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<io::Result<_>>()?;
    let ports = listeners.iter();
    ports
        .map(|listener| Ok(listener.local_addr()?.port()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_keep_their_ports_and_new_ones_get_others() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::open(Some(dir.path().to_owned())).unwrap();
        let three = home.peers(3).unwrap();
        assert_eq!(home.peers(3).unwrap(), three);
        assert!(home.peers(5).unwrap().starts_with(&three));
        assert!(home.peers(3).is_err(), "five nodes can't go on as three");
    }

    #[test]
    fn only_a_directory_of_our_own_making_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        drop(Home::open(Some(dir.path().join("kept"))).unwrap());
        assert!(dir.path().join("kept").is_dir());
        let home = Home::open(None).unwrap();
        let path = home.path().to_owned();
        assert_ne!(Home::open(None).unwrap().path(), path);
        assert!(path.is_dir());
        drop(home);
        assert!(!path.exists());
    }
}
