//! The repository checks itself: what a reader may rely on and no compiler guards.
//!
//! - Pure files stay pure, and `storage/` and `raft/` stay apart.
//! - The modules of the top crate import each other in one direction, and only one module computes
//!   leader epochs.
//! - Every source file says what it is for, and the code map names every crate and every module of
//!   the top one.
//! - Every invariant is cited by a test, and the owners and the reading paths name functions that
//!   exist.
//! - What the manual promises is shown by tests that exist.
//! - A setting that is called used is read somewhere, and one that is called unused is not.
//! - Packages hold what a build needs and nothing else.
//! - No left-over markers, no bytes outside ASCII, and no code that rustfmt has given up on.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod http;
mod invariants;
mod layout;
mod platform;
mod problems;
mod purity;
mod settings;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The paths that hold the repository's Rust sources.
const EVERYWHERE: &[&str] = &[
    "build.rs", "src", "storage", "raft", "jepsen", "tests", "benches", "fuzz",
];

/// Whether builds or proofs write this directory. A `target` beside a `target.rs` holds that
/// module's sources instead.
fn is_output(dir: &Path) -> bool {
    let is_module = dir.with_extension("rs").is_file();
    dir.ends_with(".work") || dir.ends_with("target") && !is_module
}

/// All Rust sources at or below `paths`, as (path relative to the root, text), in path order.
fn sources(paths: &[&str]) -> BTreeMap<String, String> {
    fn walk(path: &Path, out: &mut BTreeMap<String, String>) {
        if path.is_dir() {
            if !is_output(path) {
                for entry in fs::read_dir(path).unwrap() {
                    walk(&entry.unwrap().path(), out);
                }
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path.strip_prefix(root()).unwrap().to_string_lossy();
            out.insert(name.into_owned(), fs::read_to_string(path).unwrap());
        }
    }
    let mut out = BTreeMap::new();
    for path in paths {
        let start = root().join(path);
        // A check of a directory that has moved would pass without reading anything.
        assert!(start.exists(), "{path} does not exist");
        walk(&start, &mut out);
    }
    out
}

#[test]
fn a_module_called_target_is_read() {
    let found = sources(&["src/ottla/offline"]);
    assert!(found.contains_key("src/ottla/offline/target/judge.rs"));
    assert!(is_output(&root().join("fuzz/target")));
}

#[test]
#[should_panic(expected = "src/moved does not exist")]
fn a_missing_directory_fails_the_check() {
    sources(&["src/moved"]);
}

/// Pairs each line with whether it belongs to a `#[cfg(test)] mod NAME { ... }`, which rustfmt
/// closes in the first column.
fn lines_with_test_flag(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut previous = "";
    let mut is_inside = false;
    text.lines().map(move |line| {
        let opens = previous == "#[cfg(test)]" && line.contains("mod ") && line.ends_with('{');
        is_inside = opens || is_inside && previous != "}";
        previous = line;
        (line, is_inside)
    })
}

/// The text without its test modules. Their lines are left empty, so line numbers stay right.
fn production_part(text: &str) -> String {
    let lines = lines_with_test_flag(text).map(|(line, is_test)| if is_test { "" } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

fn test_part(text: &str) -> String {
    let lines = lines_with_test_flag(text).filter_map(|(line, is_test)| is_test.then_some(line));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn code_behind_a_test_item_is_still_read() {
    let text =
        "a\n#[cfg(test)]\nmod fake;\nb\n#[cfg(test)]\nmod tests {\n    fn f() {\n    }\n}\nc";
    assert_eq!(
        production_part(text),
        "a\n#[cfg(test)]\nmod fake;\nb\n#[cfg(test)]\n\n\n\n\nc"
    );
    assert_eq!(test_part(text), "mod tests {\n    fn f() {\n    }\n}");
}

fn is_test_file(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.ends_with("_tests.rs") || path.contains("/tests/")
}

fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines()
        .enumerate()
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
        .map(|(index, line)| (index + 1, line))
}

fn assert_none(rule: &str, found: &[String]) {
    assert!(found.is_empty(), "{rule}:\n  {}", found.join("\n  "));
}

#[test]
fn storage_and_raft_never_meet() {
    let mut found = Vec::new();
    for (dir, stranger) in [("storage/src", "ottla_raft"), ("raft/src", "ottla_storage")] {
        for (path, text) in sources(&[dir]) {
            if text.contains(stranger) {
                found.push(format!("{path} names {stranger}"));
            }
        }
    }
    assert_none("storage/ and raft/ meet", &found);
}

/// The code of a file without its tests and comments, on one line, with chains of methods joined
/// again.
fn unwrapped(text: &str) -> String {
    let text = production_part(text);
    let lines: Vec<_> = code_lines(&text).map(|(_, line)| line.trim()).collect();
    lines.join(" ").replace(" .", ".")
}

/// The modules of the top crate from the bottom up, each with the modules that it may import.
/// `ottla_cli` is the command line's crate.
const IMPORTS: &[(&str, &str)] = &[
    ("ottla_cli", ""),
    ("checkup", ""),
    ("monitor", ""),
    ("console", "ottla_cli monitor"),
    ("http", "monitor console"),
    ("node", "checkup monitor console http"),
    ("offline", "node"),
    ("testing", "node"),
    ("cli", "ottla_cli monitor node offline"),
];

/// The first segments of the paths in `code` that begin with `prefix`, including each member of a
/// group in braces.
fn names_after<'a>(prefix: &str, code: &'a str) -> Vec<&'a str> {
    let name = |text: &'a str| {
        let mut words = text
            .trim_start()
            .split(|it: char| !it.is_alphanumeric() && it != '_');
        words.next().unwrap()
    };
    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        names.push(name(rest));
        let mut depth = 0;
        for (at, letter) in rest.char_indices() {
            depth += i32::from(letter == '{') - i32::from(letter == '}');
            match (depth, letter) {
                (..=0, _) => break,
                (1, '{' | ',') => names.push(name(&rest[at + 1..])),
                _ => {}
            }
        }
    }
    names
}

#[test]
fn the_modules_of_the_top_crate_import_only_downwards() {
    let level = |name: &str| IMPORTS.iter().position(|(module, _)| *module == name);
    let mut found = Vec::new();
    for (module, allowed) in IMPORTS {
        for other in allowed.split_whitespace() {
            assert!(
                level(other).is_some() && level(other) < level(module),
                "{other} must come before {module} in IMPORTS"
            );
        }
    }
    for (path, text) in sources(&["src/ottla"]) {
        let parts: Vec<_> = path.split('/').skip(2).collect();
        let module = parts[0].trim_end_matches(".rs");
        if is_test_file(&path) || ["lib", "main"].contains(&module) {
            continue;
        }
        let Some((_, allowed)) = IMPORTS.iter().find(|(name, _)| *name == module) else {
            found.push(format!("{path}: IMPORTS does not list {module}"));
            continue;
        };
        let code = unwrapped(&text)
            .replace(&"super::".repeat(parts.len()), "crate::")
            .replace("ottla_cli", "crate::ottla_cli");
        for name in names_after("crate::", &code) {
            if name != module && level(name).is_some() && !allowed.split(' ').any(|it| it == name) {
                found.push(format!("{path} imports {name}"));
            }
        }
    }
    assert_none("move what these modules share below both of them", &found);
}

/// M2: a second place that computes epochs could erase or forge the states that they encode.
#[test]
fn only_one_module_computes_leader_epochs() {
    const ARITHMETIC: &[&str] = &[
        ".next()",
        ".checked_",
        ".saturating_",
        ".wrapping_",
        " +",
        " - ",
        " * ",
        " / ",
        " % ",
    ];
    const EXEMPT: &[&str] = &[
        "src/metadata/epochs.rs",
        "src/metadata/testing.rs",
        // It replays Kafka's own elections from Kafka's metadata log.
        "src/ottla/offline/import/records.rs",
    ];
    let mut found = Vec::new();
    for (path, text) in sources(&["src"]) {
        if is_test_file(&path) || EXEMPT.contains(&path.as_str()) {
            continue;
        }
        let code = unwrapped(&text).replace(".get()", "");
        let mut banned = vec!["ERA_LENGTH".to_owned()];
        // Only these parts write metadata records.
        if ["src/controller", "src/metadata", "src/ottla/offline"]
            .iter()
            .any(|dir| path.starts_with(dir))
        {
            banned.extend(ARITHMETIC.iter().map(|it| format!("leader_epoch{it}")));
            banned.push("MIRROR_LEAD".to_owned());
        }
        if path.starts_with("src/controller/decide") {
            banned.push(".leader_epoch = ".to_owned());
            for literal in code.split("PartitionChange {").skip(1) {
                if literal.split('}').next().unwrap().contains("leader_epoch") {
                    found.push(format!("{path}: a PartitionChange with its own epoch"));
                }
            }
        }
        banned.retain(|words| code.contains(words));
        found.extend(banned.iter().map(|words| format!("{path}: {words}")));
    }
    assert_none("use src/metadata/epochs.rs instead", &found);
}

#[test]
fn every_source_file_opens_with_its_purpose() {
    let found: Vec<_> = sources(EVERYWHERE)
        .into_iter()
        .filter(|(_, text)| {
            let first = text.lines().find(|line| !line.starts_with("// @generated"));
            !first.is_some_and(|line| line.starts_with("//!"))
        })
        .map(|(path, _)| path)
        .collect();
    assert_none("files that do not open with `//!`", &found);
}

#[test]
fn the_code_map_names_every_file() {
    let map = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let mut missing = Vec::new();
    for path in sources(&["src", "storage", "raft", "jepsen"]).into_keys() {
        // A directory that the map names speaks for the files in it, except for `src` and the top
        // crate.
        let named_by_its_directory = Path::new(&path)
            .ancestors()
            .skip(1)
            .filter(|dir| ![Path::new("src"), Path::new("src/ottla")].contains(dir))
            .any(|dir| map.contains(&format!("`{}/`", dir.display())));
        let named_as_module = map.contains(&format!("`{}/`", path.trim_end_matches(".rs")));
        if !is_test_file(&path)
            && !named_by_its_directory
            && !named_as_module
            && !map.contains(&format!("`{path}`"))
        {
            missing.push(path);
        }
    }
    assert_none("files that ARCHITECTURE.md does not name", &missing);
}

/// Each promise of tests/guarantees.md names what shows it: a proof below tests/proofs, or a test
/// by its file and its name.
#[test]
fn what_the_manual_promises_is_shown_by_tests_that_exist() {
    let page = fs::read_to_string(root().join("tests/guarantees.md")).unwrap();
    let mut named = 0;
    let mut missing = Vec::new();
    for row in page.lines().filter(|line| line.starts_with('|')) {
        let shown_by = row.trim_end_matches(['|', ' ']).rsplit('|').next();
        let mut tokens = shown_by.unwrap_or_default().split('`').skip(1).step_by(2);
        while let Some(token) = tokens.next() {
            if token.contains('/') && !token.contains('.') {
                named += 1;
                let is_proof = root().join("tests/proofs").join(token).exists();
                if !is_proof && !root().join(token).exists() {
                    missing.push(format!("tests/proofs/{token}"));
                }
            } else if Path::new(token)
                .extension()
                .is_some_and(|kind| kind == "rs")
            {
                named += 1;
                let name = tokens.next().unwrap_or_default();
                let text = fs::read_to_string(root().join(token)).unwrap_or_default();
                if name.is_empty() || !text.contains(&format!("fn {name}(")) {
                    missing.push(format!("{token}: {name}"));
                }
            }
        }
    }
    assert!(
        named >= 20,
        "promises are rows that end with what shows them"
    );
    assert_none(
        "tests that tests/guarantees.md names and nobody wrote",
        &missing,
    );
}

#[test]
fn packages_hold_what_a_build_needs() {
    let list = Command::new(env!("CARGO"))
        .args(["package", "--workspace", "--list", "--exclude-lockfile"])
        .args([
            "--exclude",
            "ottla-tidy",
            "--allow-dirty",
            "--offline",
            "--quiet",
        ])
        .current_dir(root())
        .output()
        .unwrap();
    let names = String::from_utf8(list.stdout).unwrap();
    assert!(
        list.status.success() && names.lines().any(|name| name == "src/ottla/main.rs"),
        "cargo package --list: {}",
        String::from_utf8_lossy(&list.stderr)
    );
    let beside_the_sources = [
        ".cargo_vcs_info.json",
        "Cargo.toml",
        "Cargo.toml.orig",
        "LICENSE",
        "README.md",
        "build.rs",
        "help/examples.txt",
    ];
    let is_source = |name: &str| {
        let is_rust = Path::new(name).extension().is_some_and(|kind| kind == "rs");
        name.starts_with("src/ottla/console/web/") || is_rust && !is_test_file(&format!("/{name}"))
    };
    let strays: Vec<_> = names
        .lines()
        .filter(|name| !beside_the_sources.contains(name) && !is_source(name))
        .map(str::to_owned)
        .collect();
    assert_none("files that no build needs are packaged", &strays);
}

/// rustfmt silently skips a statement with a string that does not fit, and such a statement shows
/// as a long line.
#[test]
fn no_line_of_code_is_wider_than_140_columns() {
    let mut found = Vec::new();
    for (path, text) in sources(EVERYWHERE) {
        let is_generated = path.starts_with("src/wire/messages/");
        if is_generated {
            continue;
        }
        let wide = code_lines(&text).filter(|(_, line)| line.len() > 140);
        found.extend(wide.map(|(number, _)| format!("{path}:{number}")));
    }
    assert_none(
        "continue the string after a backslash, and format again",
        &found,
    );
}

#[test]
fn sources_hold_no_markers_and_only_ascii() {
    // Spelt in two halves, so that this file does not find itself.
    let markers = [
        concat!("FIX", "ME"),
        concat!("dbg", "!("),
        concat!("todo", "!("),
    ];
    let mut found = Vec::new();
    for (path, text) in sources(EVERYWHERE) {
        for (index, line) in text.lines().enumerate() {
            if markers.iter().any(|marker| line.contains(marker)) {
                found.push(format!("{path}:{}: {}", index + 1, line.trim()));
            }
            if !line.is_ascii() {
                found.push(format!("{path}:{}: not ASCII", index + 1));
            }
        }
    }
    assert_none("markers or bytes outside ASCII", &found);
}
