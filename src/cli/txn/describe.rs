//! `ottla txn describe`: one transactional id, from its coordinator.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_client::Client;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_transactions::DescribeTransactionsRequest;
use serde::Serialize;

use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, joined, optional, print, printable};
use ottla_cli_base::value::rfc3339;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The transactional id
    #[arg(value_name = "ID")]
    id: String,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
pub(super) struct Described {
    transactional_id: String,
    pub(super) state: String,
    producer_id: i64,
    epoch: i16,
    pub(super) timeout_ms: i32,
    /// The start time of the last transaction.
    started_at_ms: Option<i64>,
    /// The partitions that still await a marker.
    pub(super) topics: Vec<Topic>,
}

#[derive(Debug, Serialize)]
pub(super) struct Topic {
    #[serde(rename = "topic")]
    pub(super) name: String,
    pub(super) partitions: Vec<i32>,
}

impl Report for Described {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "TRANSACTIONAL-ID",
            "STATE",
            "PRODUCER",
            "EPOCH",
            "TIMEOUT-MS",
            "STARTED",
        ]);
        table.row([
            &self.transactional_id,
            &self.state,
            &self.producer_id,
            &self.epoch,
            &self.timeout_ms,
            &optional(self.started_at_ms.map(rfc3339)),
        ]);
        table.write(out)?;
        if self.topics.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(&["TOPIC", "PARTITIONS"]);
        for topic in &self.topics {
            table.row([&topic.name, &joined(&topic.partitions)]);
        }
        writeln!(out)?;
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    print(
        &describe(&mut client, &options.id).await?,
        options.reporting.format(),
    )
}

pub(super) async fn describe(client: &mut Client, id: &str) -> Result<Described> {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![id.into()],
    };
    let answer = client.call_coordinator(id, &request).await?;
    let state = answer.decode()?.transaction_states.pop();
    let state = state.context("the transactional id is missing from the coordinator's response")?;
    if state.error_code == ErrorCode::TransactionalIdNotFound {
        bail!(
            "there is no transactional id {}; `ottla txn list` shows them",
            printable(id)
        );
    }
    answer.check(state.error_code)?;
    let topics = state.topics.into_iter().map(|topic| Topic {
        name: topic.topic.into_owned(),
        partitions: topic.partitions,
    });
    Ok(Described {
        transactional_id: id.to_owned(),
        state: state.transaction_state.into_owned(),
        producer_id: state.producer_id,
        epoch: state.producer_epoch,
        timeout_ms: state.transaction_timeout_ms,
        started_at_ms: Some(state.transaction_start_time_ms).filter(|it| *it >= 0),
        topics: topics.collect(),
    })
}
