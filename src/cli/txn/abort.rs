//! `ottla txn abort`: aborts a transaction through its coordinator, or writes an abort marker
//! directly if no coordinator knows the transaction.
//!
//! The command never writes a marker for a transaction that a coordinator knows, because the rest
//! of that transaction could still be committed.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, print, printable};
use ottla_cli_base::{Reporting, confirm};
use ottla_client::{Client, ClientError, Metadata, Topics};
use ottla_platform::shell::command_for;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::init_producer_id::InitProducerIdRequest;
use ottla_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use serde::Serialize;

use super::describe::describe;
use super::hanging::owners;
use crate::producer::{self, Producer};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The transactional id whose open transaction to abort; this also fences its producer
    #[arg(
        value_name = "ID",
        required_unless_present = "topic",
        conflicts_with = "topic"
    )]
    id: Option<String>,
    /// The topic of a hanging transaction, as `ottla txn list --hanging` shows it
    #[arg(long, value_name = "TOPIC", requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// The partition of the hanging transaction
    #[arg(short, long, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// The first offset of the hanging transaction; a transaction that does not hang is refused
    #[arg(long, value_name = "OFFSET", requires = "topic")]
    start_offset: Option<i64>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Outcome {
    /// A transactional id, or `TOPIC-PARTITION@OFFSET`.
    transaction: String,
    /// `fenced` for an id, `aborted` for a hanging transaction, or `none-open`. A dry run has
    /// `would-fence` and `would-abort`.
    status: &'static str,
}

impl Report for Outcome {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TRANSACTION", "STATUS"]);
        table.row([&self.transaction, &self.status]);
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let place = options
        .topic
        .as_ref()
        .zip(options.partition.zip(options.start_offset));
    let outcome = match (&options.id, place) {
        (Some(id), _) => fence(&mut client, id, &options).await?,
        (None, Some((topic, (partition, start)))) => {
            abort_hanging(&mut client, topic, partition, start, &options).await?
        }
        (None, None) => {
            bail!("name a transactional id, or --topic, --partition and --start-offset")
        }
    };
    options.dry_run.note_unvalidated();
    print(&outcome, options.reporting.format())
}

/// The offsets of a transaction are not contiguous, so they do not give its size.
fn announce_abort(transaction: &str) {
    let message = format!(
        "this discards an unknown number of records that the transaction {transaction} has written"
    );
    consequences::announce([Loss::Records.of(None, message)]);
}

fn confirm(question: &str, is_sure: bool) -> Result<()> {
    if is_sure {
        Ok(())
    } else {
        confirm::ask(question, "nothing was aborted")
    }
}

/// Fences the producer by acquiring its transactional id, as a new producer would.
async fn fence(client: &mut Client, id: &str, options: &Options) -> Result<Outcome> {
    let outcome = |status| Outcome {
        transaction: id.to_owned(),
        status,
    };
    let described = describe(client, id).await?;
    if described.state != "Ongoing" {
        return Ok(outcome("none-open"));
    }
    announce_abort(id);
    if options.dry_run.is_on {
        return Ok(outcome("would-fence"));
    }
    confirm(
        &format!(
            "Abort the open transaction of {}, and fence its producer?",
            printable(id)
        ),
        options.yes,
    )?;
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: described.timeout_ms,
        ..InitProducerIdRequest::default()
    };
    let answer = client.call_coordinator(id, &request).await?;
    answer.check(answer.decode()?.error_code)?;
    Ok(outcome("fenced"))
}

async fn abort_hanging(
    client: &mut Client,
    topic: &String,
    partition: i32,
    start: i64,
    options: &Options,
) -> Result<Outcome> {
    let names = std::slice::from_ref(topic);
    let transaction = format!("{topic}-{partition}@{start}");
    let find = async |client: &mut Client| {
        let producers = producer::list(client, names, Some(partition)).await?;
        let found = producers
            .into_iter()
            .find(|one| one.start_offset == Some(start));
        found.with_context(|| {
            format!(
                "no open transaction begins at {transaction}; `ottla producer list {topic}` shows \
                 the start offsets of the open ones"
            )
        })
    };
    let open = find(client).await?;
    if let Some(Some(id)) = owners(client, &[open]).await?.pop() {
        bail!(
            "{transaction} is not hanging, because its coordinator still tracks it; `{}` aborts the whole transaction",
            command_for("txn abort", &id, "")
        );
    }
    announce_abort(&transaction);
    if options.dry_run.is_on {
        return Ok(Outcome {
            transaction,
            status: "would-abort",
        });
    }
    confirm(
        &format!("Abort the hanging transaction at {transaction}?"),
        options.yes,
    )?;
    // Check again, because the coordinator may have ended the transaction just before it was
    // queried.
    let open = find(client).await?;
    let write =
        async |client: &Client, metadata: &Metadata| write_marker(client, metadata, &open).await;
    client
        .ask_brokers(
            Topics::Named {
                names,
                may_create: false,
            },
            write,
        )
        .await?;
    Ok(Outcome {
        transaction,
        status: "aborted",
    })
}

async fn write_marker(
    client: &Client,
    metadata: &Metadata,
    open: &Producer,
) -> Result<(), ClientError> {
    let refused = |code| ClientError::Partition {
        topic: open.topic.clone(),
        partition: open.partition,
        code,
    };
    let partition = metadata
        .existing(&open.topic)?
        .partitions
        .get(&open.partition);
    let leader = partition
        .and_then(|it| it.leader)
        .ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
    let markers = vec![WritableTxnMarker {
        producer_id: open.id,
        producer_epoch: i16::try_from(open.epoch).unwrap_or(-1),
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic {
            name: open.topic.as_str().into(),
            partition_indexes: vec![open.partition],
        }],
        // A higher epoch would fence the coordinator.
        coordinator_epoch: open.coordinator_epoch.unwrap_or(0),
        transaction_version: 0,
    }];
    let answer = client
        .broker(leader)?
        .call(&WriteTxnMarkersRequest { markers })
        .await?;
    let response = answer.decode()?;
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let mut codes = topics
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.error_code);
    codes
        .find(|code| code.is_error())
        .map_or(Ok(()), |code| Err(refused(code)))
}
