//! What `ottla --version` says: the version of the package and, in a release build, the commit that
//! it was made from.
//!
//! The commit stands in a file that `cargo package` writes, or in git's own files. These are read
//! without git, so that it is known in a container, too. A debug build names none: the crate would
//! be compiled again after every commit.

use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let version = env!("CARGO_PKG_VERSION");
    let release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = if release { commit() } else { None };
    let text = match commit.as_deref().and_then(short) {
        Some(hash) => format!("{version} ({hash})"),
        None => version.to_owned(),
    };
    // Cargo passes the variable on to what `cargo run` starts, where a name that begins with OTTLA_
    // is a setting of the node.
    println!("cargo::rustc-env=VERSION_AND_COMMIT={text}");
}

/// The first seven digits, as git shows them.
fn short(hash: &str) -> Option<&str> {
    let hash = hash.get(..7)?;
    let digits = hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    digits.then_some(hash)
}

fn commit() -> Option<String> {
    packaged().or_else(checked_out)
}

/// The commit that a package was made from: `{ "git": { "sha1": "..." } }`.
fn packaged() -> Option<String> {
    let text = read(Path::new(".cargo_vcs_info.json"))?;
    println!("cargo::rerun-if-changed=.cargo_vcs_info.json");
    let (_, rest) = text.split_once("\"sha1\"")?;
    rest.split('"').nth(1).map(str::to_owned)
}

/// The commit that a checkout is at.
fn checked_out() -> Option<String> {
    let mut git = PathBuf::from(".git");
    if git.is_file() {
        // A worktree has a directory of its own in the repository, whose branches it shares.
        git = read(&git)?.strip_prefix("gitdir: ")?.into();
    }
    let shared = read(&git.join("commondir")).map_or_else(|| git.clone(), |path| git.join(path));
    let head = read(&git.join("HEAD"))?;
    // A commit changes the branch and leaves HEAD as it is. The log of HEAD has a line for each
    // step of this worktree.
    for file in ["HEAD", "logs/HEAD"] {
        let path = git.join(file);
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    let Some(branch) = head.strip_prefix("ref: ") else {
        return Some(head);
    };
    read(&shared.join(branch)).or_else(|| {
        let packed = read(&shared.join("packed-refs"))?;
        let line = packed
            .lines()
            .find_map(|line| line.strip_suffix(branch)?.strip_suffix(' '));
        line.map(str::to_owned)
    })
}

fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    Some(text.trim_end().to_owned())
}
