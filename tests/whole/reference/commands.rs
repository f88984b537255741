//! Generates the reference of commands from the help pages that the binary prints.

use std::process::Command;

use super::page::{Page, escape, link};
use crate::lab::OTTLA;

/// Flags that the page lists once. They replace the flags of a command that has all of them, with
/// the same descriptions.
struct SharedFlags {
    title: &'static str,
    entries: Vec<Entry>,
}

/// A flag, an argument or a subcommand.
#[derive(Clone, PartialEq)]
struct Entry {
    name: String,
    text: String,
}

impl Entry {
    fn is_flag(&self, flag: &str) -> bool {
        self.name.split(' ').any(|word| word == flag)
    }

    fn item(&self) -> String {
        format!("`{}`: {}", self.name, escape(&self.text))
    }
}

#[derive(Default)]
struct Help {
    /// The summary, and any notes.
    paragraphs: Vec<String>,
    usage: String,
    subcommands: Vec<Entry>,
    /// The arguments and the flags.
    entries: Vec<Entry>,
    examples: String,
}

impl Help {
    /// `name` is the whole name of a command, such as `ottla topic create`.
    fn of(name: &str) -> Self {
        // Help shows the values of some variables.
        let output = Command::new(OTTLA)
            .args(name.split(' ').skip(1))
            .arg("--help")
            .env_clear()
            .output()
            .unwrap();
        assert!(output.status.success(), "{name} --help");
        Self::parse(&String::from_utf8(output.stdout).unwrap())
    }

    fn parse(text: &str) -> Self {
        let (text, examples) = text.split_once("\nExamples:\n").unwrap();
        let mut help = Self {
            examples: unindent(examples),
            ..Self::default()
        };
        for block in text.split("\n\n") {
            if let Some(usage) = block.strip_prefix("Usage: ") {
                help.usage = unindent(usage);
            } else if block.starts_with("Commands:\n") {
                parse_entries(block, &mut help.subcommands);
            } else if block.lines().any(|line| line.starts_with(' ')) {
                parse_entries(block, &mut help.entries);
            } else {
                help.paragraphs.push(block.trim().to_owned());
            }
        }
        help.subcommands.retain(|it| it.name != "help");
        help.entries.retain(|it| !it.is_flag("--help"));
        help
    }
}

fn unindent(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

/// An entry is indented by at most six columns, and the rest of its description by more. A heading
/// is not indented.
fn parse_entries(block: &str, entries: &mut Vec<Entry>) {
    for line in block.lines().filter(|line| line.starts_with(' ')) {
        let content = line.trim();
        let mut text = content;
        if !line.starts_with("       ") {
            let (name, rest) = content.split_once("  ").unwrap_or((content, ""));
            entries.push(Entry {
                name: name.to_owned(),
                text: String::new(),
            });
            text = rest;
        }
        let entry = entries.last_mut().unwrap();
        for word in text.split_whitespace() {
            entry.text.push(' ');
            entry.text.push_str(word);
        }
    }
}

/// The flags of `command` from `first` to `last`.
fn shared(title: &'static str, command: &str, first: &str, last: &str) -> SharedFlags {
    let entries = Help::of(command).entries;
    let position = |flag: &str| entries.iter().position(|it| it.is_flag(flag)).unwrap();
    SharedFlags {
        title,
        entries: entries[position(first)..=position(last)].to_vec(),
    }
}

fn add_command(page: &mut Page, name: &str, groups: &[SharedFlags]) {
    let mut help = Help::of(name);
    page.heading(name.split(' ').count().clamp(2, 3), name);
    for paragraph in &help.paragraphs {
        page.paragraph(&format!("{}.", escape(paragraph.trim_end_matches('.'))));
    }
    page.code("text", &help.usage);

    let mut links = Vec::new();
    for group in groups {
        if group.entries.iter().all(|it| help.entries.contains(it)) {
            help.entries.retain(|it| !group.entries.contains(it));
            links.push(link(group.title));
        }
    }
    let mut items = Vec::new();
    for inner in &help.subcommands {
        let title = format!("{name} {}", inner.name);
        items.push(format!("{}: {}", link(&title), escape(&inner.text)));
    }
    items.extend(help.entries.iter().map(Entry::item));
    if !links.is_empty() {
        items.push(links.join(", "));
    }
    if !items.is_empty() {
        page.list(&items);
    }

    // The examples of a noun only repeat those of its verbs.
    if help.subcommands.is_empty() {
        page.code("sh", &help.examples);
    }
    for inner in &help.subcommands {
        add_command(page, &format!("{name} {}", inner.name), groups);
    }
}

#[test]
fn the_page_is_current() {
    let groups = [
        shared(
            "Connection flags",
            "ottla topic list",
            "--bootstrap",
            "--profile",
        ),
        shared(
            "Login flags",
            "ottla topic list",
            "--command-config",
            "--secret-file",
        ),
        shared("Output flags", "ottla topic list", "--output", "--json"),
        shared(
            "Registry flags",
            "ottla schema list",
            "--registry",
            "--registry-ca",
        ),
        shared("Node flags", "ottla node start", "--id", "--config-file"),
    ];
    let mut page = Page::open("commands.md");
    add_command(&mut page, "ottla", &groups);
    for group in &groups {
        page.heading(2, group.title);
        page.list(&group.entries.iter().map(Entry::item).collect::<Vec<_>>());
    }
    page.assert_current();
}
