//! `ottla queue list`.

use std::collections::BTreeSet;
use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::output::{Report, Table, joined, optional, print};
use ottla_cli_base::{Reporting, access};
use ottla_client::message;
use serde::Serialize;

use super::summary::Summary;
use crate::group;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct List {
    queues: Vec<Summary>,
    /// The brokers whose queues are missing.
    unavailable_coordinators: BTreeSet<i32>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let listing = group::list::queues(&mut client).await?;
    access::note_hidden(&mut client, "groups and topics").await;
    let mut queues: Vec<Summary> = Vec::new();
    for queue in listing.entries {
        let loaded = Summary::load(&mut client, &queue).await;
        match loaded {
            Ok(found) => queues.extend(found),
            Err(error) => queues.push(Summary {
                queue,
                problems: [message(&error)].into(),
                ..Summary::default()
            }),
        }
    }
    queues.iter().for_each(Summary::warn);
    let list = List {
        queues,
        unavailable_coordinators: listing.unavailable,
    };
    print(&list, options.reporting.format())
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["QUEUE", "TOPICS", "WORKERS", "WAITING", "LENT", "DEAD"]);
        for one in &self.queues {
            table.row([
                &one.queue,
                &joined(&one.topics),
                &optional(one.workers),
                &optional(one.counts.waiting),
                &optional(one.counts.lent),
                &optional(one.counts.dead),
            ]);
        }
        table.write(out)
    }
}
