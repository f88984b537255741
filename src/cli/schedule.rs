//! `ottla schedule`: shows and steers the deliveries of schedule topics. `ottla topic create` creates
//! one.

mod cancel;
mod pause;
mod records;
mod skip;
mod status;

use anyhow::Result;

const FIGURES: &str = "WAITING counts the committed records that are neither delivered nor cancelled. A `+` marks a count that \
    lacks some partitions. LATE is how long the most overdue record has been due, or has been hidden by an open transaction.";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List the schedules with their waiting records, and how late their deliveries are
    #[command(visible_alias = "ls", after_help = FIGURES)]
    List(status::ListOptions),
    /// Show the settings of a schedule, and what each of its partitions waits for
    #[command(after_help = FIGURES)]
    Describe(status::DescribeOptions),
    /// List the waiting records of a schedule, in the order of their deliveries
    #[command(
        after_help = "Long keys and values are cut off. `ottla consume` prints a whole record by its partition and offset."
    )]
    Records(records::Options),
    /// Cancel the waiting record with a key, in a schedule that has schedule.replace=true
    #[command(
        after_help = "The cancellation is written to every partition, so it does not matter which client has written the record."
    )]
    Cancel(cancel::Options),
    /// Give up a record that the target refuses, so that the later ones are delivered
    Skip(skip::Options),
    /// Stop the deliveries of a schedule; it still accepts records
    Pause(pause::Options),
    /// Continue the deliveries of a schedule, beginning with all records that are overdue
    Resume(pause::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => status::list(options).await,
        Command::Describe(options) => status::describe(options).await,
        Command::Records(options) => records::run(options).await,
        Command::Cancel(options) => cancel::run(options).await,
        Command::Skip(options) => skip::run(options).await,
        Command::Pause(options) => pause::run(options, true).await,
        Command::Resume(options) => pause::run(options, false).await,
    }
}
