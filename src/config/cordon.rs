//! `cordoned.log.dirs` (KIP-1066): the data directories of a node that take no new replicas.

use std::path::{self, Path, PathBuf};

use crate::keys::broker_keys;
use crate::keys::key::list_items;
use crate::listener::conflict;
use crate::typed::Typed;
use crate::{ConfigError, Layers};

/// The name of the setting.
pub const CORDONED_LOG_DIRS: &str = broker_keys::CORDONED_LOG_DIRS.name;
/// The value that cordons every directory.
const ALL: &str = "*";

/// Whether the effective value cordons a directory.
pub fn covers(layers: &Layers<'_>, dir: &Path) -> bool {
    // Ignore the cluster-wide default. Older releases accept an empty one, which must not hide the
    // value that the node was started with.
    let own = Typed(Layers {
        cluster: None,
        ..*layers
    });
    let items = own.items(broker_keys::CORDONED_LOG_DIRS);
    items.iter().any(|item| item == ALL || names(item, dir))
}

/// Whether a value contains paths, which only the node that owns them can check.
pub fn has_paths(value: &str) -> bool {
    list_items(value).iter().any(|item| *item != ALL)
}

/// Checks a value against a node's data directories.
///
/// # Errors
/// The value is neither `*` nor a list of these directories.
pub fn check(value: &str, dirs: &[PathBuf]) -> Result<(), ConfigError> {
    let mut items = list_items(value).into_iter();
    let unknown = items.find(|item| !dirs.iter().any(|dir| names(item, dir)));
    let Some(unknown) = unknown.filter(|_| has_paths(value)) else {
        return Ok(());
    };
    let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
    let reason = format!(
        "{unknown} is not a data directory of this node: choose from {}, or give only {ALL} for all of them",
        dirs.join(", ")
    );
    Err(conflict(broker_keys::CORDONED_LOG_DIRS, reason))
}

/// Whether `item` names `dir`. Tools show absolute paths even if `log.dirs` has relative ones, so
/// both forms are accepted.
fn names(item: &str, dir: &Path) -> bool {
    let absolute = |path: &Path| path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute(Path::new(item)) == absolute(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cordon_names_data_directories_or_all_of_them() {
        let dirs = ["/a", "./b"].map(PathBuf::from);
        let shown = path::absolute("b").unwrap();
        for value in ["", "*", "/a/", "/a, b", shown.to_str().unwrap()] {
            assert!(check(value, &dirs).is_ok(), "{value}");
        }
        for value in ["/c", "/a,/a/x", "*,/a"] {
            assert!(check(value, &dirs).is_err(), "{value}");
        }
    }
}
