//! Builds a Markdown page, and compares it with the one in the repository.

use std::path::Path;
use std::{env, fs};

const COLUMNS: usize = 140;

pub(super) struct Page {
    path: String,
    stored: String,
    /// The headings, paragraphs and lists of the new text.
    blocks: Vec<String>,
}

impl Page {
    /// Starts with the introduction of the stored page.
    pub(super) fn open(name: &str) -> Self {
        let path = format!("docs/reference/{name}");
        let stored = super::read(&path);
        let blocks = vec![before_next_section(&stored).to_owned()];
        Self {
            path,
            stored,
            blocks,
        }
    }

    pub(super) fn heading(&mut self, depth: usize, title: &str) {
        self.blocks.push(format!("{} {title}", "#".repeat(depth)));
    }

    pub(super) fn paragraph(&mut self, text: &str) {
        self.blocks.push(wrap(text, ""));
    }

    pub(super) fn list(&mut self, items: &[String]) {
        let items: Vec<_> = items
            .iter()
            .map(|item| wrap(&format!("- {item}"), "  "))
            .collect();
        self.blocks.push(items.join("\n"));
    }

    pub(super) fn code(&mut self, language: &str, text: &str) {
        self.blocks.push(format!("```{language}\n{text}\n```"));
    }

    /// Adds a section that starts with a list, and keeps the paragraphs that follow that list in
    /// the stored page.
    pub(super) fn section_with_notes(&mut self, title: &str, items: &[String]) {
        self.heading(2, title);
        self.list(items);
        if let Some((_, rest)) = self.stored.split_once(&format!("\n## {title}\n\n"))
            && let Some((_, notes)) = before_next_section(rest).split_once("\n\n")
        {
            self.blocks.push(notes.to_owned());
        }
    }

    pub(super) fn assert_current(&self) {
        let text = self.blocks.join("\n\n") + "\n";
        if env::var_os("OTTLA_REGENERATE").is_some() {
            fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(&self.path), text).unwrap();
            return;
        }
        let difference = self
            .stored
            .lines()
            .zip(text.lines())
            .find(|(stored, new)| stored != new);
        assert!(
            self.stored == text,
            "{} is out of date: run this test with OTTLA_REGENERATE=1\n{difference:#?}",
            self.path
        );
    }
}

fn before_next_section(text: &str) -> &str {
    text.split("\n## ").next().unwrap().trim_end()
}

/// Breaks `text` into lines, and indents all but the first.
fn wrap(text: &str, indent: &str) -> String {
    // At the start of a line, these words would begin a list or a quotation, so they stay with the
    // word before them.
    let is_marker = |word: &str| {
        let is_number = word
            .strip_suffix(['.', ')'])
            .is_some_and(|it| it.parse::<u32>().is_ok());
        is_number || ["-", "+", "*", ">"].contains(&word)
    };
    let words: Vec<_> = text.split_whitespace().collect();
    let mut lines: Vec<String> = Vec::new();
    for chunk in words.chunk_by(|_, next| is_marker(next)) {
        let chunk = chunk.join(" ");
        match lines.last_mut() {
            Some(line) if line.len() + chunk.len() < COLUMNS => {
                line.push(' ');
                line.push_str(&chunk);
            }
            Some(_) => lines.push(format!("{indent}{chunk}")),
            None => lines.push(chunk),
        }
    }
    lines.join("\n")
}

/// Protects the characters of a plain text that Markdown would interpret. Text between backticks
/// stays code.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        is_code ^= character == '`';
        if !is_code && matches!(character, '*' | '<' | '\\') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// A link to a heading of the same page.
pub(super) fn link(title: &str) -> String {
    let anchor = title.to_lowercase().replace('.', "").replace(' ', "-");
    format!("[{title}](#{anchor})")
}
