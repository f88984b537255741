//! `ottla cluster init`: writes the files of a secured cluster, without contacting any machine
//! (decision 0060).
//!
//! `layout` merges the flags into the layout that earlier runs have recorded. `keys`, `server` and
//! `clients` generate the contents of the files, and `directory` decides which files may be
//! written. Nothing is written until all these steps have succeeded.

mod clients;
mod differences;
mod directory;
mod keys;
mod layout;
mod properties;
mod provider;
mod report;
mod server;
mod steps;
mod warnings;

use std::path::PathBuf;

use anyhow::Result;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{OutputFormat, print};
use ottla_cli_base::say;
use ottla_cli_base::value::KeyValue;

use self::directory::Directory;
use self::keys::Keys;
use self::layout::Host;
use self::report::Outcome;
use self::steps::Run;

const NEW_NODES: &str = "The new nodes (by default, like the node before)";
const OWN_AUTHORITY: &str = "Your own certificate authority";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The directory for the cluster's files
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    /// The host name or IP address of each new node; write ID@HOST to choose its id, and HOST=RACK
    /// to name its rack or zone
    #[arg(value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<Host>,
    /// Make backups in this object store, such as `s3://BUCKET/PREFIX` (remote.storage.url)
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// A further name for all certificates, such as that of a load balancer (repeatable)
    #[arg(long, value_name = "HOST", value_parser = layout::host_name)]
    alias: Vec<String>,
    /// A further setting for all nodes (repeatable); an empty value removes it, {host} and {id}
    /// stand for each node's own, and listeners are added to the generated one
    #[arg(short, long, value_name = "KEY=VALUE")]
    config: Vec<KeyValue>,
    /// Apply the --config of this run only to this node (repeatable)
    #[arg(long, value_name = "HOST", value_parser = layout::host_name, requires = "config")]
    on: Vec<String>,
    /// Give every node a new key and certificate
    #[arg(long)]
    renew: bool,
    #[command(flatten)]
    dry_run: DryRun,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    /// The data directory on their machines [default: /var/lib/ottla]
    #[arg(long, value_name = "DIR", help_heading = NEW_NODES)]
    data: Option<String>,
    /// The port for clients and replication [default: 9092]
    #[arg(long, value_name = "PORT", help_heading = NEW_NODES)]
    port: Option<u16>,
    /// The port of the metadata quorum [default: 9093]
    #[arg(long, value_name = "PORT", help_heading = NEW_NODES)]
    quorum_port: Option<u16>,
    /// The port of the console and the metrics [default: 9644]
    #[arg(long, value_name = "PORT", help_heading = NEW_NODES)]
    http_port: Option<u16>,
    /// Its certificate, with those above it up to the root; without --ca-key, you supply the nodes'
    /// certificates
    #[arg(long, value_name = "FILE", help_heading = OWN_AUTHORITY)]
    ca_cert: Option<PathBuf>,
    /// Its private key, which is not copied
    #[arg(long, value_name = "FILE", help_heading = OWN_AUTHORITY)]
    ca_key: Option<PathBuf>,
    /// A file with the password of that key; give it in each run that issues certificates
    #[arg(long, value_name = "FILE", help_heading = OWN_AUTHORITY)]
    ca_password_file: Option<PathBuf>,
    #[command(flatten)]
    provider: provider::Flags,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut directory = Directory::open(&options.directory)?;
    let before = directory.layout().clone();
    let layout = before.with(options)?;
    let mut keys = Keys::load(&mut directory, &layout, options)?;
    for node in &layout.nodes {
        let (text, config) = server::properties(&layout, node, keys.has_alternate_secret())?;
        directory.generate(&node.file(server::FILE), text)?;
        keys.equip(&mut directory, node, &config)?;
    }
    clients::generate(&mut directory, &layout, &keys)?;
    if !options.dry_run.is_on {
        directory.write(&layout)?;
    }
    // A node that was added to the layout by hand is as new as one from the command line.
    let mut before = before;
    before
        .nodes
        .retain(|it| differences::has_had_files(&directory, it));
    let run = Run {
        directory: &directory,
        before: &before,
        layout: &layout,
    };
    let outcome = Outcome::new(&run, keys.first_end(), options);
    print(&outcome, options.output.or_json(options.json))?;
    for warning in &outcome.warnings {
        say(&format!("warning: {warning}"));
    }
    options.dry_run.note_validated();
    Ok(())
}
