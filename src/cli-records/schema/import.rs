//! `ottla schema import`: restores the schemas that a failover has lost, with their ids.
//!
//! The command plans all registrations before it makes the first one. It changes no existing
//! version, so it can be repeated.

mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, printable};
use ottla_cli_base::say;
use ottla_encoding::registry::{Refusal, Registry, UNEXPECTED, segment};
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::values::{Entry, Place};
use super::Common;

const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The topic's values as `ottla consume` prints them, or `-` for standard input
    file: PathBuf,
    /// Import only these ids, even if they were deleted [default: all that were not deleted]
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    id: Vec<u32>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Imports {
    dry_run: bool,
    schemas: Vec<Import>,
}

#[derive(Debug, Serialize)]
struct Import {
    subject: String,
    version: u32,
    /// The version in the file. It differs if the subject has given that number to another schema.
    former_version: u32,
    id: u32,
    #[serde(skip)]
    body: Value,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let file = options.file.display();
    let entries = read(&options.file).with_context(|| format!("cannot read {file}"))?;
    for id in &options.id {
        ensure!(
            entries.iter().any(|it| it.id == *id),
            "{file} has no schema with the id {id}"
        );
    }
    let mut registry = options.common.registry()?;
    let schemas = plan(&mut registry, entries, &options.id)
        .await
        .context("nothing was imported")?;
    if !options.dry_run.is_on {
        for one in &schemas {
            register(&mut registry, one).await.with_context(|| {
                format!(
                    "the import stopped at the id {} of {}, and continues if you repeat it",
                    one.id, one.subject
                )
            })?;
        }
    }
    if schemas.iter().any(|it| it.version != it.former_version) {
        say(
            "note: a schema with a new version number becomes the latest of its subject. If it should not be, \
             delete that version with `ottla schema delete`; consumers still get it by its id",
        );
    }
    options.dry_run.note_unvalidated();
    options.common.print(&Imports {
        dry_run: options.dry_run.is_on,
        schemas,
    })
}

fn read(path: &Path) -> Result<Vec<Entry>> {
    let source = if path == Path::new("-") {
        Path::new("/dev/stdin")
    } else {
        path
    };
    let mut bytes = Vec::new();
    let mut file = std::fs::File::open(source)?.take(FILE_BYTES_MAX + 1);
    file.read_to_end(&mut bytes)?;
    ensure!(file.limit() > 0, "it is larger than 256 MiB");
    // A byte-order mark selects UTF-16, which PowerShell writes.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    ensure!(
        !is_malformed,
        "it is not text in UTF-8 or UTF-16: save it as UTF-8"
    );
    values::parse(text.trim_matches(['\u{feff}', '\x1a']))
}

/// Chooses the entries to register, and a free version for each. References follow a schema to its
/// new version.
async fn plan(registry: &mut Registry, entries: Vec<Entry>, ids: &[u32]) -> Result<Vec<Import>> {
    let mut imports: Vec<Import> = Vec::new();
    // The number that each version of the file has in the registry after the import, if it is
    // there.
    let mut numbers = BTreeMap::<Place, Option<u32>>::new();
    for mut entry in entries {
        let former = entry.place();
        let is_wanted = if ids.is_empty() {
            !entry.is_deleted
        } else {
            ids.contains(&entry.id)
        };
        let is_id_usable = is_id_usable(registry, &entry).await?;
        ensure!(
            is_id_usable || !is_wanted,
            "the registry has another schema with the id {}: check that the file belongs to it, or choose other ids with --id",
            entry.id
        );
        let present = present_version(registry, &entry)
            .await?
            .filter(|_| is_id_usable);
        if present.is_some() || !is_wanted {
            numbers.insert(former, present);
            continue;
        }
        for reference in entry.references.iter_mut().flatten() {
            let target = &mut reference.target;
            if let Some(number) = numbers.get(&*target).copied() {
                target.version = number.with_context(|| {
                    format!(
                        "the id {} needs version {} of {}: name both ids with --id",
                        entry.id, target.version, target.subject
                    )
                })?;
            }
        }
        check_mode(registry, &entry.subject).await?;
        entry.version = free_version(registry, &former, &imports).await?;
        imports.push(Import {
            body: serde_json::to_value(&entry)?,
            subject: entry.subject,
            version: entry.version,
            former_version: former.version,
            id: entry.id,
        });
        numbers.insert(former, Some(entry.version));
    }
    Ok(imports)
}

/// Whether the entry's id is free, or stands for the same text.
async fn is_id_usable(registry: &mut Registry, entry: &Entry) -> Result<bool> {
    let known: Option<Value> = find(registry, &format!("/schemas/ids/{}", entry.id)).await?;
    Ok(known.is_none_or(|it| it["schema"] == entry.schema))
}

/// The version of the entry's subject that has the entry's id, even if that version is
/// soft-deleted.
async fn present_version(registry: &mut Registry, entry: &Entry) -> Result<Option<u32>> {
    let target = format!("/schemas/ids/{}/versions?deleted=true", entry.id);
    let places: Option<Vec<Place>> = find(registry, &target).await?;
    let in_subject = places
        .into_iter()
        .flatten()
        .filter(|it| it.subject == entry.subject);
    Ok(in_subject.map(|it| it.version).max())
}

/// The wanted version if it is free, or else the one after the subject's last.
async fn free_version(registry: &mut Registry, wanted: &Place, planned: &[Import]) -> Result<u32> {
    let target = format!(
        "/subjects/{}/versions?deleted=true",
        segment(&wanted.subject)?
    );
    let mut taken: BTreeSet<u32> = find(registry, &target).await?.unwrap_or_default();
    let in_subject = planned.iter().filter(|it| it.subject == wanted.subject);
    taken.extend(in_subject.map(|it| it.version));
    Ok(match taken.last() {
        Some(last) if taken.contains(&wanted.version) => last.saturating_add(1),
        _ => wanted.version,
    })
}

/// Refuses a read-only subject, because the mode IMPORT would override that protection.
async fn check_mode(registry: &mut Registry, subject: &str) -> Result<()> {
    let target = format!("/mode/{}?defaultToGlobal=true", segment(subject)?);
    let answer = registry.get(&target).await?;
    let mode = answer["mode"].as_str().context(UNEXPECTED)?;
    ensure!(
        !mode.starts_with("READONLY"),
        "the subject {subject} is read-only: import at the active cluster, or change the mode with `ottla schema config`"
    );
    if mode == "IMPORT" {
        say(&format!(
            "note: {} stays in the mode IMPORT until you change it with `ottla schema config`",
            printable(subject)
        ));
    }
    Ok(())
}

/// Registers one version in IMPORT mode, and restores the subject's previous mode even if the
/// registration fails.
async fn register(registry: &mut Registry, import: &Import) -> Result<()> {
    let subject = segment(&import.subject)?;
    let mode = format!("/mode/{subject}?force=true");
    let former: Option<Value> = find(registry, &mode).await?;
    registry
        .call(Method::PUT, &mode, Some(json!({"mode": "IMPORT"})))
        .await?;
    let versions = format!("/subjects/{subject}/versions");
    let registered = registry
        .call(Method::POST, &versions, Some(import.body.clone()))
        .await;
    let method = if former.is_some() {
        Method::PUT
    } else {
        Method::DELETE
    };
    let restored = registry.call(method, &mode, former).await;
    restored.context(
        "the subject is still in the mode IMPORT: change that with `ottla schema config`",
    )?;
    registered.map(drop)
}

/// Reads something that the registry may not have.
async fn find<T: DeserializeOwned>(registry: &mut Registry, target: &str) -> Result<Option<T>> {
    match registry.get(target).await {
        Err(error) if Refusal::code_of(&error) / 100 == 404 => Ok(None),
        answer => serde_json::from_value(answer?)
            .map(Some)
            .context(UNEXPECTED),
    }
}

impl Report for Imports {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.schemas.is_empty() {
            return writeln!(out, "nothing to import");
        }
        let status = if self.dry_run {
            "would-import"
        } else {
            "imported"
        };
        let mut table = Table::new(&["SUBJECT", "VERSION", "FORMER-VERSION", "ID", "STATUS"]);
        for one in &self.schemas {
            table.row([
                &one.subject,
                &one.version,
                &one.former_version,
                &one.id,
                &status,
            ]);
        }
        table.write(out)
    }
}
