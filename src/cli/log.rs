//! `ottla log`, and its verb `dump`, which prints the files of a data directory without a node.
//!
//! - A file's kind is determined by its name or, if two kinds share a name, by its first bytes.
//! - Files are only read, never written. Damage stops the dump of that file with a message that
//!   gives the position and the reason, and the command then fails.

mod batches;
mod indexes;
mod quorum;
mod repair;
mod scrub;
mod sink;
mod states;
mod verify;

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::{block_on, say};
use ottla_client::message;
use ottla_storage::{
    Offset, checkpoint, clean_shutdown, journal, meta_properties, partition_metadata,
};

use self::sink::Sink;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Print batches, index entries, journals, checkpoints, quorum segments and snapshots
    #[command(
        after_help = "The command needs no running node, changes nothing, and also reads the files of Apache Kafka. It never \
        prints the salts and keys of users. It prints a damaged file up to the damage, and then exits with code 1."
    )]
    Dump(Dump),
    /// Check a stopped node's data directory for damage, or start a scrub on a running cluster
    #[command(
        after_help = "The check of a directory changes nothing, and exits with code 1 if it finds damage. It refuses a directory \
        that a running node uses."
    )]
    Verify(verify::Options),
    /// Show damaged replicas and lost offsets, and skip the offsets that no replica has
    Repair(repair::Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Dump {
    /// Files of a data directory: *.log, *.index, *.timeindex, *.txnindex, *.snapshot,
    /// partition-journal, *-checkpoint, meta.properties, partition.metadata
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also print the contents of batches (decompressed), quorum entries and snapshots
    #[arg(long, visible_alias = "print-data-log")]
    records: bool,
    /// Print a table, or one JSON object per line
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// Print only the records of segments, with all their bytes, as input for `ottla produce --input
    /// json`; this includes the records of aborted transactions
    #[arg(long, conflicts_with_all = ["records", "output"])]
    for_produce: bool,
}

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Batches,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    Producers,
    Journal,
    EpochCheckpoint,
    OffsetCheckpoint,
    MetaProperties,
    PartitionMetadata,
    CleanShutdown,
    QuorumSegment,
    QuorumSnapshot,
}

/// The size limit for files other than segments. A larger file cannot be of the kind that its name
/// suggests.
const SMALL_FILE_SIZE_MAX: u64 = 1 << 30;

pub(super) fn run(command: &Command) -> Result<()> {
    match command {
        Command::Dump(dump) => dump_files(dump),
        Command::Verify(options) => verify::run(options),
        Command::Repair(options) => block_on(repair::run(options)),
    }
}

fn dump_files(dump: &Dump) -> Result<()> {
    let mut sink = Sink::new(dump.output);
    let mut failed = 0;
    for file in &dump.files {
        sink.open(file);
        if let Err(error) = dump_file(file, dump, &mut sink) {
            sink.flush()?;
            // A closed pipe stops the whole command, whereas damage stops only the dump of this
            // file.
            if error.is::<ottla_cli_base::output::PipeClosed>() {
                return Err(error);
            }
            say(&format!("error: {}: {}", file.display(), message(&error)));
            failed += 1;
        }
    }
    sink.flush()?;
    if failed > 0 {
        bail!(
            "{failed} of {} files could not be read to their end",
            dump.files.len()
        );
    }
    Ok(())
}

fn dump_file(path: &Path, dump: &Dump, sink: &mut Sink) -> Result<()> {
    let records = dump.records;
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut start = Vec::new();
    file.by_ref().take(16).read_to_end(&mut start)?;
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let kind = kind_of(name, &start)?;
    match (kind, dump.for_produce) {
        (Kind::Batches, false) => return batches::dump(&start, file, size, records, sink),
        (Kind::Batches, true) => return batches::dump_for_produce(&start, file, size, sink),
        (_, true) => bail!("--for-produce reads only a partition's *.log and *.aside files"),
        (_, false) => {}
    }
    if size > SMALL_FILE_SIZE_MAX {
        bail!("the file has {size} bytes, which is too large for a file of this kind");
    }
    let mut bytes = start;
    file.take(SMALL_FILE_SIZE_MAX).read_to_end(&mut bytes)?;
    match kind {
        Kind::Batches => Ok(()),
        Kind::OffsetIndex => indexes::offsets(base_offset(name)?, &bytes, sink),
        Kind::TimeIndex => indexes::times(base_offset(name)?, &bytes, sink),
        Kind::TransactionIndex => indexes::aborted(&bytes, sink),
        Kind::Producers => states::producers(base_offset(name)?, &bytes, sink),
        Kind::Journal => states::journal(&bytes, sink),
        Kind::EpochCheckpoint => states::epochs(&bytes, sink),
        Kind::OffsetCheckpoint => states::offsets(&bytes, sink),
        Kind::MetaProperties => states::meta_properties(&bytes, sink),
        Kind::PartitionMetadata => states::partition_metadata(&bytes, sink),
        Kind::CleanShutdown => states::clean_shutdown(&bytes, sink),
        Kind::QuorumSegment => quorum::segment(&bytes, records, sink),
        Kind::QuorumSnapshot => quorum::snapshot(&bytes, records, sink),
    }
}

fn kind_of(name: &str, start: &[u8]) -> Result<Kind> {
    let by_name = match name {
        journal::FILE_NAME => Kind::Journal,
        checkpoint::LEADER_EPOCH_FILE => Kind::EpochCheckpoint,
        meta_properties::FILE => Kind::MetaProperties,
        partition_metadata::FILE => Kind::PartitionMetadata,
        clean_shutdown::FILE => Kind::CleanShutdown,
        _ if name.ends_with("-checkpoint") => Kind::OffsetCheckpoint,
        _ if start.starts_with(b"OTRL") => Kind::QuorumSegment,
        _ if start.starts_with(b"OTRS") => Kind::QuorumSnapshot,
        _ => match name.rsplit_once('.').map(|(_, extension)| extension) {
            Some("log") => Kind::Batches,
            Some("aside") if name.contains(".log.") => Kind::Batches,
            Some("index") => Kind::OffsetIndex,
            Some("timeindex") => Kind::TimeIndex,
            Some("txnindex") => Kind::TransactionIndex,
            Some("snapshot") => Kind::Producers,
            _ => bail!(
                "cannot tell the file's type from its name; `ottla log dump --help` lists the supported files"
            ),
        },
    };
    Ok(by_name)
}

/// Indexes and snapshots are named after the offset that their segment begins with.
fn base_offset(name: &str) -> Result<Offset> {
    let digits = name.split('.').next().unwrap_or_default();
    let offset = digits.parse().ok().and_then(Offset::from_wire);
    offset.context("the name does not begin with the segment's base offset")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_follow_from_names_and_where_these_are_shared_from_the_bytes() {
        let name = "00000000000000000000";
        for (name, start, kind) in [
            (format!("{name}.log"), &b"\0\0\0\0"[..], Kind::Batches),
            (format!("{name}.log"), b"OTRL", Kind::QuorumSegment),
            (format!("{name}.snapshot"), b"\0\x01", Kind::Producers),
            (format!("{name}.snapshot"), b"OTRS", Kind::QuorumSnapshot),
            (format!("{name}.index"), b"", Kind::OffsetIndex),
            (format!("{name}.timeindex"), b"", Kind::TimeIndex),
            ("partition-journal".to_owned(), b"", Kind::Journal),
            (
                "leader-epoch-checkpoint".to_owned(),
                b"",
                Kind::EpochCheckpoint,
            ),
            (
                "recovery-point-offset-checkpoint".to_owned(),
                b"",
                Kind::OffsetCheckpoint,
            ),
        ] {
            assert_eq!(kind_of(&name, start).unwrap(), kind, "{name}");
        }
        assert!(kind_of("README.md", b"").is_err());
    }

    #[test]
    fn base_offsets_are_read_from_names() {
        assert_eq!(base_offset("00000000000000000042.index").unwrap().get(), 42);
        assert!(base_offset("segment.index").is_err());
    }
}
