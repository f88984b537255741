//! The pages in docs/reference say what the code says.
//!
//! `OTTLA_REGENERATE=1 cargo test --test whole reference::` rewrites them. The text before a page's
//! first section is edited in the page.

mod commands;
mod levels;
mod page;
mod problems;
mod settings;

use std::fs;
use std::path::Path;

/// Reads a file, given its path in the repository.
fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// The doc comment above the first line of `source` that starts with `start`. Comments cost the
/// binary nothing, unlike strings.
fn comment_above(source: &str, start: &str) -> String {
    let mut comment = Vec::new();
    for line in source.lines().map(str::trim) {
        if line.starts_with(start) {
            assert!(!comment.is_empty(), "`{start}` needs a doc comment");
            return comment.join(" ");
        }
        match line.strip_prefix("/// ") {
            Some(text) => comment.push(text),
            None => comment.clear(),
        }
    }
    panic!("no line starts with `{start}`");
}
