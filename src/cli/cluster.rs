//! `ottla cluster`: the cluster's setup, its status, its health, its feature level, its read-only
//! state, and its restore from a backup.

mod damage;
mod disks;
mod downgrade;
mod enforcement;
mod health;
mod history;
pub(super) mod init;
mod read_only;
pub(crate) mod restore;
mod status;
mod survival;
pub(crate) mod upgrade;
mod view;

use anyhow::{Result, bail};
use ottla_client::Client;

use self::health::Options as HealthOptions;
pub(super) use self::health::Unhealthy;
use self::status::Options as StatusOptions;
use self::upgrade::Options as UpgradeOptions;
use crate::queries::problems::Reported;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Write the files of a secured cluster, add nodes to them, or renew their certificates
    #[command(
        after_help = "The command contacts no machine. It writes a certificate authority, a directory for each node, and the settings \
        of clients and Prometheus. The cluster gets TLS, logins, ACLs, an audit log and the user admin. Later runs remember the flags \
        of earlier ones, and never overwrite the authority, a secret or a file that you have edited."
    )]
    Init(Box<init::Options>),
    /// Show the brokers, the metadata quorum, and any problems with partitions
    Status(StatusOptions),
    /// Check the cluster's health (exit code 0 if healthy, 10 if not)
    #[command(
        after_help = "A cluster is healthy if it has no problem of the severity `error`. All brokers must be live and answer at \
        their advertised addresses, by default within 3 s. The quorum must have a leader that a majority has answered within 3 \
        s, and separate controllers and new voters must have caught up. Every partition must have a leader and all \
        its replicas in sync, and no disk or replica may be full, offline or damaged."
    )]
    Health(HealthOptions),
    /// Show the traffic, latency, size, lag, restarts and problems of up to a day
    History(history::Options),
    /// Raise the cluster's feature level after every node has been updated to a new release
    Upgrade(UpgradeOptions),
    /// Lower the cluster's feature level before you return to an older release
    Downgrade(downgrade::Options),
    /// Refuse new changes by clients, until the cluster is made writable or becomes a standby
    ReadOnly(read_only::Options),
    /// Let clients change a cluster that was made read-only
    Writable(read_only::WritableOptions),
    /// Create a new node's data directories from a backup in an object store
    Restore(Box<restore::Options>),
}

/// The problems that `ottla cluster health` would list.
pub(super) async fn problems(client: &mut Client) -> Result<Reported> {
    let view = view::View::query(client).await?;
    Ok(Reported {
        listing: view.verdict(None).listing,
        ..view.reported
    })
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Status(options) => status::run(options).await,
        Command::Health(options) => health::run(options).await,
        Command::History(options) => history::run(options).await,
        Command::Upgrade(options) => upgrade::run(options).await,
        Command::Downgrade(options) => downgrade::run(options).await,
        Command::ReadOnly(options) => read_only::set(options).await,
        Command::Writable(options) => read_only::end(options).await,
        Command::Init(_) | Command::Restore(_) => {
            bail!("this command cannot run inside another process: run it with the `ottla` program")
        }
    }
}
