//! Finds and reads the files that describe a cluster, and the passwords to which they refer.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_cli_base::say;
use ottla_cli_records::schema;
use ottla_config::Secret;
use ottla_security::files::read_secret;

use super::parse::{self, File};
use super::state::{Declared, Password};

pub(super) fn load(paths: &[PathBuf]) -> Result<Declared> {
    let mut files = Vec::new();
    let mut seen = BTreeSet::new();
    for path in paths {
        let mut found = Vec::new();
        find(path, &mut BTreeSet::new(), &mut found)?;
        ensure!(
            !found.is_empty(),
            "{} has no .toml file; `ottla export DIRECTORY` writes the first ones",
            path.display()
        );
        // A pipe has no canonical path.
        found.retain(|it| seen.insert(it.canonicalize().unwrap_or_else(|_| it.clone())));
        for path in found {
            let source = if path.as_os_str() == "-" {
                Path::new("/dev/stdin")
            } else {
                path.as_path()
            };
            let text = ottla_config::source::file::read_text(source)?;
            files.push(File { path, text });
        }
    }
    let declared = parse::parse(&files, schema::read_file)?;
    for warning in &declared.warnings {
        say(&format!("warning: {warning}"));
    }
    Ok(declared)
}

/// Adds `path`, or the TOML files below it. Hidden files and directories are left out.
fn find(path: &Path, visited: &mut BTreeSet<PathBuf>, found: &mut Vec<PathBuf>) -> Result<()> {
    if !path.is_dir() {
        found.push(path.to_owned());
        return Ok(());
    }
    let unreadable = || format!("cannot read {}", path.display());
    if !visited.insert(path.canonicalize().with_context(unreadable)?) {
        return Ok(());
    }
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(path).with_context(unreadable)? {
        names.insert(entry.with_context(unreadable)?.file_name());
    }
    for name in names {
        let inner = path.join(&name);
        let name = name.to_string_lossy().to_lowercase();
        if name.starts_with('.') {
            continue;
        }
        if inner.is_dir()
            || inner
                .extension()
                .is_some_and(|it| it.eq_ignore_ascii_case("toml"))
        {
            find(&inner, visited, found)?;
        } else if [".toml.txt", ".yaml", ".yml"]
            .iter()
            .any(|end| name.ends_with(end))
        {
            say(&format!(
                "warning: {} is ignored, because its name does not end in .toml",
                inner.display()
            ));
        }
    }
    Ok(())
}

pub(super) fn password(reference: Option<&Password>) -> Result<Secret> {
    match reference {
        None => bail!("it needs a password: add password-env or password-file"),
        Some(Password::File(path)) => Ok(read_secret(path)?),
        Some(Password::Variable(name)) => match std::env::var(name) {
            Ok(text) if !text.is_empty() => Ok(Secret::from(text)),
            _ => bail!("it needs a password: set the environment variable {name}"),
        },
    }
}
