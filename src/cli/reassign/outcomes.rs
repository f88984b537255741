//! The outcome of a command for each of its partitions.

use std::io::{self, Write};

use ottla_cli_base::extent::Name;
use ottla_cli_base::output::{Report, Table, joined};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use super::moves::Refusal;

#[derive(Debug, Default, Serialize)]
pub(super) struct Outcomes {
    pub(super) partitions: Vec<Outcome>,
}

#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    topic: String,
    partition: i32,
    /// The partition's target replicas.
    replicas: Vec<i32>,
    /// `done`, `moving`, `elsewhere`, `cancelled`, ... or `failed`
    pub(super) status: &'static str,
    /// Kafka's name of the error.
    pub(super) error: Option<&'static str>,
    message: Option<String>,
}

impl Outcomes {
    pub(super) fn add(
        &mut self,
        name: Name,
        replicas: Vec<i32>,
        status: &'static str,
        refusal: Refusal,
    ) {
        let (topic, partition) = name;
        let (code, message) = refusal.unzip();
        self.partitions.push(Outcome {
            topic,
            partition,
            replicas,
            status: if code.is_some() { "failed" } else { status },
            error: code.map(ErrorCode::name),
            message,
        });
    }

    /// Counts the partitions that have one of these states.
    pub(super) fn count(&self, states: &[&str]) -> usize {
        let partitions = self.partitions.iter();
        partitions
            .filter(|one| states.contains(&one.status))
            .count()
    }
}

impl Report for Outcomes {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TOPIC", "PARTITION", "REPLICAS", "STATUS"]);
        for one in &self.partitions {
            let status = match (one.error, &one.message) {
                (Some(error), Some(message)) => format!("{error}: {message}"),
                _ => one.status.to_owned(),
            };
            table.row([&one.topic, &one.partition, &joined(&one.replicas), &status]);
        }
        table.write(out)
    }
}
