//! `ottla schema diff`: the changed lines of two schemas, and whether each can read the other's
//! records.

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use ottla_cli_base::output::{Report, optional, printable};
use ottla_encoding::registry::{Registry, Stored, Version};
use ottla_schema::Schema;
use serde::Serialize;

use super::{Common, file};

/// If the changed parts have more pairs of lines than this, the diff shows them as replaced
/// entirely.
const PAIRS_MAX: usize = 4 << 20;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject, such as orders-value
    #[arg(value_name = "SUBJECT")]
    subject: String,
    /// Use the schema in this file as the new one
    #[arg(conflicts_with = "to")]
    file: Option<PathBuf>,
    /// The old version [default: the one before --to, or the latest with a file]
    #[arg(long, value_name = "N")]
    from: Option<Version>,
    /// The new version
    #[arg(long, value_name = "N", default_value = "latest")]
    to: Version,
    #[command(flatten)]
    flags: file::Flags,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Difference {
    from: Option<u32>,
    /// `None` for a file.
    to: Option<u32>,
    /// Each line starts with `-`, `+` or a space.
    lines: Vec<String>,
    /// Why the new schema cannot read records of the old one.
    backward_problems: Vec<String>,
    /// Why the old schema cannot read records of the new one.
    forward_problems: Vec<String>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut registry = options.common.registry()?;
    let subject = &options.subject;
    let (new, name) = match &options.file {
        Some(path) => (options.flags.read(path)?, path.display().to_string()),
        None => (
            registry.by_version(subject, options.to).await?,
            subject.clone(),
        ),
    };
    let from = match (options.from, new.version) {
        (Some(from), _) => from,
        (None, None) => Version::Latest,
        (None, Some(to)) => {
            let earlier = registry
                .versions(subject)
                .await?
                .into_iter()
                .filter(|it| *it < to)
                .max();
            Version::Number(earlier.with_context(|| {
                format!(
                    "subject {subject} has no version before {to}: name a file to compare it with"
                )
            })?)
        }
    };
    let old = registry.by_version(subject, from).await?;
    let from = old.version;
    let to = new.version;
    let normalize = options.flags.normalize;
    let (old, before) = laid_out(&mut registry, old, normalize).await?;
    let (new, after) = laid_out(&mut registry, new, normalize)
        .await
        .context(name)?;
    options.common.print(&Difference {
        from,
        to,
        lines: marked(&before, &after),
        backward_problems: new.incompatibilities(&old),
        forward_problems: old.incompatibilities(&new),
    })
}

/// The parsed schema, and its lines in a layout that does not depend on how it was written.
async fn laid_out(
    registry: &mut Registry,
    mut stored: Stored,
    normalize: bool,
) -> Result<(Schema, Vec<String>)> {
    let schema = registry.imports(&stored).await?.parse(&stored)?;
    stored.schema = if normalize {
        schema.normalized()
    } else {
        schema.canonical().to_owned()
    };
    let mut lines: Vec<_> = stored
        .references()
        .iter()
        .map(|it| format!("reference {it}"))
        .collect();
    lines.extend(stored.indented().lines().map(str::to_owned));
    Ok((schema, lines))
}

/// Ignores trailing commas. A field gains one when another field is added after it, which is not a
/// change to that field.
fn is_same(one: &str, other: &str) -> bool {
    one.trim_end_matches(',') == other.trim_end_matches(',')
}

/// Marks the lines that are not in a longest common subsequence.
fn marked(old: &[String], new: &[String]) -> Vec<String> {
    let start = old
        .iter()
        .zip(new)
        .take_while(|(a, b)| is_same(a, b))
        .count();
    let old = &old[start..];
    let (head, new) = new.split_at(start);
    let end = old
        .iter()
        .rev()
        .zip(new.iter().rev())
        .take_while(|(a, b)| is_same(a, b))
        .count();
    let old = &old[..old.len() - end];
    let (new, tail) = new.split_at(new.len() - end);
    let mut lines = Vec::new();
    let mut add =
        |mark: char, part: &[String]| lines.extend(part.iter().map(|line| format!("{mark}{line}")));
    add(' ', head);
    let mut i = 0;
    let mut j = 0;
    if old.len().saturating_mul(new.len()) <= PAIRS_MAX {
        let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
        for i in (0..old.len()).rev() {
            for j in (0..new.len()).rev() {
                common[i][j] = if is_same(&old[i], &new[j]) {
                    common[i + 1][j + 1] + 1
                } else {
                    common[i + 1][j].max(common[i][j + 1])
                };
            }
        }
        while i < old.len() && j < new.len() {
            if is_same(&old[i], &new[j]) {
                add(' ', &new[j..=j]);
                (i, j) = (i + 1, j + 1);
            } else if common[i + 1][j] >= common[i][j + 1] {
                add('-', &old[i..=i]);
                i += 1;
            } else {
                add('+', &new[j..=j]);
                j += 1;
            }
        }
    }
    add('-', &old[i..]);
    add('+', &new[j..]);
    add(' ', tail);
    lines
}

impl Report for Difference {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.lines.iter().all(|line| line.starts_with(' ')) {
            return writeln!(out, "the schemas are the same");
        }
        let to = self
            .to
            .map_or_else(|| "the file".to_owned(), |to| format!("version {to}"));
        writeln!(out, "--- version {}\n+++ {to}", optional(self.from))?;
        for line in &self.lines {
            writeln!(out, "{}", printable(line))?;
        }
        for (direction, problems) in [
            ("backward", &self.backward_problems),
            ("forward", &self.forward_problems),
        ] {
            writeln!(
                out,
                "{direction} compatible: {}",
                if problems.is_empty() { "yes" } else { "no" }
            )?;
            for problem in problems {
                writeln!(out, "  {}", printable(problem))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_lines_are_marked() {
        let lines = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
        for (old, new, wanted) in [
            ("abcde", "acxe", " a-b c-d+x e"),
            ("aa", "aaa", " a a+a"),
            ("a", "", "-a"),
            ("ab", "xay", "+x a-b+y"),
        ] {
            assert_eq!(marked(&lines(old), &lines(new)).concat(), wanted);
        }
    }
}
