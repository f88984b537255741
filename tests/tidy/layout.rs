//! Every folder of `src/` is a crate.

use std::fs;

use crate::{assert_none, root};

/// The top crate's manifest is the workspace's, so its folder has none.
const TOP_CRATE: &str = "ottla";

#[test]
fn every_folder_of_src_is_a_crate() {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join("src")).unwrap() {
        let path = entry.unwrap().path();
        let is_crate = path.ends_with(TOP_CRATE) || path.join("Cargo.toml").is_file();
        if path.is_dir() && !is_crate {
            found.push(format!("{} has no Cargo.toml", path.display()));
        }
    }
    assert_none("every folder of src is a crate", &found);
}
