//! A file that calls itself pure decides and never acts: it uses no runtime, no I/O, no clock and
//! no randomness.
//!
//! A file makes that claim in its opening comment, with "pure" in the first paragraph or with a
//! sentence that begins with "Pure". The claim covers the file's submodules, except those that say
//! "Not pure".

use std::collections::BTreeMap;
use std::path::Path;

use super::{assert_none, code_lines, is_test_file, names_after, production_part, sources};

const IMPURE_WORDS: &[&str] = &[
    "async fn",
    "tokio::",
    "std::fs",
    "std::net",
    "std::thread",
    "Instant::now",
    "SystemTime::now",
    "clock::mono",
    "clock::wall",
    "clock::uptime",
    "clock::system",
    "clock::expiry",
    "clock::latest",
    "rand::",
];

/// Whether a file says that it is pure or that it is not. `None` if it says neither.
fn claim(text: &str) -> Option<bool> {
    let header = text.lines().map_while(|line| line.strip_prefix("//!"));
    let header = header.collect::<Vec<_>>().join("\n");
    if header.contains("Not pure") {
        return Some(false);
    }
    let has_word = |text: &str, word: &str| {
        text.split(|it: char| !it.is_alphanumeric())
            .any(|it| it == word)
    };
    let first_paragraph = header.split("\n\n").next().unwrap();
    let says_pure = has_word(first_paragraph, "pure") || has_word(&header, "Pure");
    says_pure.then_some(true)
}

/// The claim of the file itself decides, or else that of its nearest parent module.
fn is_pure(path: &str, sources: &BTreeMap<String, String>) -> bool {
    let directories = Path::new(path).ancestors().skip(1).map(Path::display);
    let parents = directories.flat_map(|dir| [format!("{dir}/lib.rs"), format!("{dir}.rs")]);
    let mut modules = [path.to_owned()].into_iter().chain(parents);
    modules.find_map(|module| claim(sources.get(&module)?)) == Some(true)
}

#[test]
fn a_claim_covers_the_submodules() {
    let files = [
        (
            "src/a/lib.rs",
            "//! A crate.\n//!\n//! Its `core` is pure.",
            false,
        ),
        ("src/a/core.rs", "//! Decides (pure).", true),
        ("src/a/core/rule.rs", "//! One rule.", true),
        ("src/a/core/driver.rs", "//! Acts. Not pure.", false),
        ("src/a/core/driver/calls.rs", "//! Calls.", false),
        ("src/a/cores.rs", "//! Impure.\n\n// Pure.", false),
        ("src/b/lib.rs", "//! A codec.\n//!\n//! Pure: no I/O.", true),
        ("src/b/read.rs", "//! Reads.", true),
    ];
    let sources = BTreeMap::from(files.map(|(path, text, _)| (path.to_owned(), text.to_owned())));
    for (path, _, expected) in files {
        assert_eq!(is_pure(path, &sources), expected, "{path}");
    }
}

/// The impure words in a line of code, including those that a group such as `std::{fmt, fs}`
/// abbreviates.
fn impure_words(line: &str) -> Vec<&'static str> {
    // A pure function may be given a time of this type.
    let line = line.replace("tokio::time::Instant;", "");
    let is_in_group = |word: &str| {
        word.split_once("::").is_some_and(|(module, item)| {
            names_after(&format!("{module}::"), &line).contains(&item)
        })
    };
    let words = IMPURE_WORDS.iter().copied();
    words
        .filter(|&word| line.contains(word) || !word.ends_with("::") && is_in_group(word))
        .collect()
}

#[test]
fn a_group_of_imports_hides_no_impure_word() {
    assert_eq!(impure_words("use std::{fmt, fs};"), ["std::fs"]);
    assert_eq!(
        impure_words("use clock::{agree, expiry};"),
        ["clock::expiry"]
    );
    assert!(impure_words("use std::{fmt, mem};").is_empty());
}

#[test]
fn pure_files_do_no_io_and_read_no_clock() {
    let sources = sources(&["src", "storage", "raft", "jepsen", "benches"]);
    assert!(is_pure("src/replica/core/judge.rs", &sources));
    let mut found = Vec::new();
    for (path, text) in &sources {
        if !is_pure(path, &sources) || is_test_file(path) {
            continue;
        }
        for (line_number, line) in code_lines(&production_part(text)) {
            for word in impure_words(line) {
                // That file joins its thread at once, and needs it only for its larger stack.
                let is_exempt = path == "src/schema/avro/read.rs" && word.contains("thread");
                if !is_exempt {
                    found.push(format!("{path}:{line_number}: {word}"));
                }
            }
        }
    }
    assert_none("impure words in pure files", &found);
}
