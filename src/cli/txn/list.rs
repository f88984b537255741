//! `ottla txn list`: asks every broker for the transactional ids that it coordinates.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use ottla_cli_base::output::{Report, Table, print};
use ottla_cli_base::value::{duration, one_of};
use ottla_cli_base::{Reporting, access};
use ottla_client::{Client, ClientError};
use ottla_metadata::TRANSACTION_TOPIC;
use ottla_wire::messages::list_transactions::ListTransactionsRequest;
use serde::Serialize;

use super::hanging;
use crate::producer::Producers;
use crate::queries::coordinators;

/// The states that transactional ids can be in, as brokers spell them.
const STATES: &[&str] = &[
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
];

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only ids in these states, such as Ongoing
    #[arg(long, value_name = "STATE,...", value_delimiter = ',', value_parser = |text: &str| one_of(STATES, text))]
    state: Vec<&'static str>,
    /// Only ids whose last transaction began longer ago than this
    #[arg(long, value_name = "TIME", value_parser = duration)]
    older_than: Option<Duration>,
    /// List hanging transactions instead: those that are open in a partition and that no
    /// coordinator will complete; this fails unless all coordinators answer
    #[arg(long, conflicts_with_all = ["state", "older_than"])]
    hanging: bool,
    /// Search only these topics for hanging transactions [default: all]
    #[arg(
        long,
        value_name = "TOPIC,...",
        value_delimiter = ',',
        requires = "hanging"
    )]
    topic: Vec<String>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct List {
    transactions: Vec<Listed>,
    /// The brokers whose transactional ids are missing.
    unavailable_coordinators: BTreeSet<i32>,
}

#[derive(Debug, Serialize)]
pub(super) struct Listed {
    pub(super) transactional_id: String,
    state: String,
    pub(super) producer_id: i64,
    coordinator: i32,
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER", "COORDINATOR"]);
        for one in &self.transactions {
            table.row([
                &one.transactional_id,
                &one.state,
                &one.producer_id,
                &one.coordinator,
            ]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let format = options.reporting.format();
    if options.hanging {
        let producers = hanging::find(&mut client, &options.topic).await?;
        if producers.is_empty() && options.topic.is_empty() {
            access::note_hidden(&mut client, "topics").await;
        }
        return print(&Producers { producers }, format);
    }
    let millis = |age: Duration| i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    let request = ListTransactionsRequest {
        state_filters: options.state.iter().map(|&one| one.into()).collect(),
        duration_filter: options.older_than.map_or(-1, millis),
        ..ListTransactionsRequest::default()
    };
    let query = async |client: &Client, broker: i32| list(client, broker, &request).await;
    let listing = coordinators::list(&mut client, TRANSACTION_TOPIC, query).await?;
    let mut transactions = listing.entries;
    // Brokers treat an id without a transaction as if its transaction had started in 1970.
    transactions.retain(|one| options.older_than.is_none() || one.state != "Empty");
    if transactions.is_empty() {
        access::note_hidden(&mut client, "transactional ids").await;
    }
    transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    let list = List {
        transactions,
        unavailable_coordinators: listing.unavailable,
    };
    print(&list, format)
}

/// The ids that one broker coordinates.
pub(super) async fn list(
    client: &Client,
    broker: i32,
    request: &ListTransactionsRequest<'_>,
) -> Result<Vec<Listed>, ClientError> {
    let answer = client.broker(broker)?.call(request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let listed = response.transaction_states.into_iter().map(|one| Listed {
        transactional_id: one.transactional_id.into_owned(),
        state: one.transaction_state.into_owned(),
        producer_id: one.producer_id,
        coordinator: broker,
    });
    Ok(listed.collect())
}
