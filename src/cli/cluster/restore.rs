//! `ottla cluster restore`: the flags. The server does the work on the store and the files.

mod report;

use anyhow::{Result, ensure};
use ottla_cli_base::output::print_with;
pub(crate) use ottla_client::offline::restore::{
    FoundBackup, Progress, RestoreOutcome, RestoreReport, RestoreRequest,
};

use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::say;
use ottla_cli_base::value::bytes;

use crate::Server;
use crate::node::Start;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub(crate) struct Options {
    /// The old cluster's remote.storage.url, or its directory below that URL; it is only read
    #[arg(long, value_name = "URL")]
    from: String,
    /// The ids of all brokers of the new cluster; give the same ones on every node
    /// [default: the ids in --peers, or only this node]
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
    /// The rack of every broker, to spread each partition over the racks; give the same ones on
    /// every node
    #[arg(long, value_name = "N=RACK,...", value_delimiter = ',', value_parser = broker_and_rack)]
    racks: Vec<(i32, String)>,
    /// The id of the backup, as --list shows it [default: the newest complete one]
    #[arg(long, value_name = "ID")]
    backup: Option<i64>,
    /// List the backups, and restore nothing
    #[arg(long, conflicts_with_all = ["backup", "dry_run"])]
    list: bool,
    /// Leave out users and other secrets, so that backup.passphrase is not needed
    #[arg(long)]
    without_secrets: bool,
    /// Set retention.ms=-1 on all but the internal topics, so that the records of an old backup do
    /// not expire at the start; implies --pause-mirrors
    #[arg(long)]
    keep_records: bool,
    /// Start with the mirrors paused, so that they do not delete what their sources have deleted
    #[arg(long)]
    pause_mirrors: bool,
    /// Restore a topic or one partition without its records, for example because the store has lost
    /// some of them (repeatable)
    #[arg(long, value_name = "TOPIC[:PARTITION]")]
    skip_topic: Vec<String>,
    /// Download and check this node's part of the backup, show what would be restored, and write
    /// nothing
    #[arg(long)]
    dry_run: bool,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(
        flatten,
        next_help_heading = "The new node's flags, as for `ottla node start`"
    )]
    start: Start,
}

fn broker_and_rack(text: &str) -> Result<(i32, String), &'static str> {
    const EXPECTED: &str = "expected each broker's id and rack, such as 1=east,2=west";
    let (id, rack) = text.split_once('=').ok_or(EXPECTED)?;
    match id.trim().parse() {
        Ok(id) if !rack.trim().is_empty() => Ok((id, rack.trim().to_owned())),
        _ => Err(EXPECTED),
    }
}

pub(crate) fn run(options: Options, server: &Server<'_>) -> Result<()> {
    // A3: the URL appears in messages and in the metadata.
    ensure!(
        options.from.starts_with("file:///") || !options.from.contains(['@', '?']),
        "--from must not contain a user, a password or a query: use remote.storage.access.key and remote.storage.secret.key"
    );
    let request = RestoreRequest {
        config: options.start.load()?,
        from: options.from,
        nodes: options.nodes,
        racks: options.racks,
        backup: options.backup,
        only_lists: options.list,
        omits_secrets: options.without_secrets,
        keeps_records: options.keep_records,
        pauses_mirrors: options.pause_mirrors,
        skipped_topics: options.skip_topic,
        is_dry_run: options.dry_run,
    };
    let outcome = (server.restore_cluster)(&request, |done, all| {
        say(&format!("{} of {} are downloaded", bytes(done), bytes(all)));
    })?;
    print_with(
        &outcome,
        options.output.or_json(options.json),
        report::write_table,
    )
}
