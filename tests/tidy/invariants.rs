//! A test cites each invariant, and the pages that lead a reader into the code name functions that
//! exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{EVERYWHERE, assert_none, is_test_file, production_part, root, sources, test_part};

const PAGE: &str = "docs/internals/invariants.md";

/// A label is a capital letter and a number. Every letter counts, so a new area of invariants needs
/// no change here.
fn is_label(word: &str) -> bool {
    let number = word.strip_prefix(|it: char| it.is_ascii_uppercase());
    number.is_some_and(|it| it.parse::<u8>().is_ok())
}

/// The labels in the comments of `text`. In code, such a word may be a constant or a test's data.
fn citations(text: &str) -> Vec<&str> {
    let mut labels = Vec::new();
    let comments = text.lines().filter(|it| it.trim_start().starts_with("//"));
    for line in comments {
        // This label is also the name of Amazon's object store.
        let is_store = |word: &str| word == "S3" && !line.to_lowercase().contains("invariant");
        let words = line.split(|it: char| !it.is_alphanumeric());
        labels.extend(words.filter(|word| is_label(word) && !is_store(word)));
    }
    labels
}

#[test]
fn only_a_label_in_a_comment_is_a_citation() {
    assert_eq!(citations("    /// N1, and Z12."), ["N1", "Z12"]);
    assert_eq!(citations("/// Invariant S3."), ["S3"]);
    assert!(citations("/// Lists a bucket of S3.").is_empty());
    assert!(citations("const T1: &str = \"B2\";").is_empty());
}

#[test]
fn every_invariant_is_cited_by_a_test() {
    let page = fs::read_to_string(root().join(PAGE)).unwrap();
    let mut uncited = BTreeSet::new();
    for item in page.lines().filter_map(|line| line.strip_prefix("- **")) {
        let label = item.split("**").next().unwrap();
        assert!(is_label(label), "{PAGE}: {label} is not a label");
        assert!(uncited.insert(label), "{PAGE} states {label} twice");
    }
    assert!(
        uncited.len() >= 10,
        "{PAGE} states its invariants as `- **S1** ...`"
    );
    for (path, text) in sources(EVERYWHERE) {
        let tests = if is_test_file(&path) || path.starts_with("tests/") {
            text
        } else {
            test_part(&text)
        };
        for label in citations(&tests) {
            uncited.remove(label);
        }
    }
    let uncited: Vec<_> = uncited.into_iter().map(str::to_owned).collect();
    assert_none("invariants that no test cites", &uncited);
}

/// Whether `code` defines the function `name`, or mentions it if it is a type.
fn has_item(code: &str, name: &str) -> bool {
    if name.starts_with(char::is_uppercase) {
        return code.contains(name);
    }
    code.contains(&format!("fn {name}(")) || code.contains(&format!("fn {name}<"))
}

/// What `line` names in backticks and the sources lack. A Rust name belongs to the last file before
/// it.
fn missing_items(line: &str) -> Vec<String> {
    let mut missing = Vec::new();
    let mut code = None;
    for token in line.split('`').skip(1).step_by(2) {
        let is_file = Path::new(token).extension().is_some_and(|it| it == "rs");
        let is_name = token
            .chars()
            .all(|it| it.is_alphanumeric() || "_:".contains(it));
        if is_file {
            let text = fs::read_to_string(root().join(token)).ok();
            code = text.as_deref().map(production_part);
            if code.is_none() {
                missing.push(token.to_owned());
            }
        } else if is_name
            && let Some(code) = &code
            && !token.split("::").all(|name| has_item(code, name))
        {
            missing.push(token.to_owned());
        }
    }
    missing
}

#[test]
fn a_renamed_function_and_a_moved_file_are_noticed() {
    let row = "| `tests/tidy/invariants.rs`, `has_item` and `renamed` (`src/moved.rs`, `main`) |";
    assert_eq!(missing_items(row), ["renamed", "src/moved.rs"]);
}

#[test]
fn the_owners_and_the_reading_paths_name_functions_that_exist() {
    let invariants = fs::read_to_string(root().join(PAGE)).unwrap();
    let architecture = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let owners = invariants.lines().filter(|line| line.starts_with('|'));
    let steps = architecture
        .lines()
        .filter(|line| line.starts_with(|it: char| it.is_ascii_digit()));
    let missing: Vec<_> = owners.chain(steps).flat_map(missing_items).collect();
    assert_none(
        &format!("{PAGE} or ARCHITECTURE.md names code that does not exist"),
        &missing,
    );
}
