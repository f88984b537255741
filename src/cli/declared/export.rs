//! `ottla export`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::output::{Stdout, classify, counted};
use ottla_cli_base::registry_location::Location;
use ottla_cli_base::{Connect, say};
use ottla_config::share::DEAD_LETTER_TOPIC;
use ottla_platform::collect::CollectTree as _;

use super::observe::{Cluster, is_unsupported};
use super::owned::Section;
use super::render;
use super::state::{Declared, Observed, State};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The directory for the files [default: one document on standard output]
    directory: Option<PathBuf>,
    /// Only the resources whose names start with this text (repeatable)
    #[arg(long, value_name = "TEXT")]
    prefix: Vec<String>,
    /// Only these kinds of resources; groups include queues
    #[arg(long, value_name = "KIND,...", value_delimiter = ',')]
    only: Vec<Section>,
    /// Replace the files of an earlier export, including your comments in them
    #[arg(long, requires = "directory")]
    force: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    location: Location,
}

impl Options {
    fn wants(&self, section: Section) -> bool {
        if self.only.is_empty() {
            return section != Section::Settings || self.prefix.is_empty();
        }
        self.only.contains(&section)
    }
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut cluster = Cluster::open(&options.connect, &options.location)?;
    let mut scope = Declared::default();
    let mut found = Observed::default();
    let mut sections = Vec::new();
    for section in Section::ALL {
        if !options.wants(section) {
            continue;
        }
        for prefix in &options.prefix {
            scope
                .owned
                .add(section, format!("{}*", prefix.trim_end_matches('*')));
        }
        if options.prefix.is_empty() {
            scope.owned.add(section, "*".to_owned());
        }
        match cluster.read(section, &scope, &mut found).await {
            Ok(()) => sections.push(section),
            Err(error) if is_unsupported(&error) && options.only.is_empty() => {
                say(&format!(
                    "note: {} are left out, because this cluster has them turned off or cannot list them",
                    section.name()
                ));
            }
            Err(error) => return Err(error),
        }
    }
    if sections.contains(&Section::Topics) {
        // The name of a dead-letter topic does not start with its queue's prefix.
        let of_queues = found
            .state
            .groups
            .values()
            .filter_map(|it| it.get(DEAD_LETTER_TOPIC));
        let missing = Declared {
            dead_letter_topics: of_queues
                .filter(|it| !found.state.topics.contains_key(*it))
                .cloned()
                .collect_tree(),
            ..Declared::default()
        };
        if missing.declares(Section::Topics) {
            cluster.read(Section::Topics, &missing, &mut found).await?;
        }
    }
    if cluster.may_hide_resources().await {
        say("note: the result covers only the resources that you have permission to describe");
    }
    if found.state == State::default() {
        say("warning: no resource was found, so the export declares none");
    }
    if !found.state.users.is_empty() {
        say(
            "note: passwords are not exported; `ottla apply` takes a new user's password from the variable in password-env",
        );
    }
    let Some(directory) = &options.directory else {
        let text = render::document(&found.state, &sections);
        let mut out = Stdout::lock();
        return out
            .write_all(text.as_bytes())
            .and_then(|()| out.flush())
            .map_err(classify);
    };
    save(
        directory,
        &render::directory(&found.state, &sections),
        options.force,
    )
}

fn save(directory: &Path, files: &BTreeMap<String, String>, may_replace: bool) -> Result<()> {
    for name in files.keys() {
        let path = directory.join(name);
        ensure!(
            may_replace || !path.exists(),
            "{} exists: name another directory and compare the two. If it has no edits that you need, add --force to replace it",
            path.display()
        );
    }
    for (name, text) in files {
        let path = directory.join(name);
        // Write to a temporary file first, because applying a truncated file would reset the
        // settings that it lacks.
        let partial = path.with_extension("partial");
        fs::create_dir_all(path.parent().unwrap_or(directory))
            .and_then(|()| fs::write(&partial, text))
            .and_then(|()| fs::rename(&partial, &path))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    say(&format!(
        "wrote {} to {}",
        counted(files.len(), "file"),
        directory.display()
    ));
    Ok(())
}
