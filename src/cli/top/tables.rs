//! The tables of `ottla top`.

use std::io::{self, Write};

use ottla_cli_base::output::{Report, Table, optional, partial, printable};
use ottla_cli_base::value::{cell_bytes, rfc3339};
use ottla_telemetry::activity::{LagRow, LogRow};
use ottla_telemetry::clock;

use super::Top;

impl Report for Top {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut page = Page {
            out,
            rows_shown: self.rows_shown.unwrap_or(usize::MAX),
            is_begun: false,
        };
        let logs = || {
            Table::new(&[
                "TOPIC",
                "PARTITION",
                "LEADER",
                "RECORDS-IN/S",
                "IN/S",
                "OUT/S",
                "SIZE",
                "OFFSETS",
                "KIND",
            ])
        };
        let log = |table: &mut Table, row: &LogRow| {
            let missing = row.leaderless + row.unreadable;
            table.row([
                &row.topic,
                &optional(row.partition),
                &optional(row.leader),
                &count(row.records_in),
                &bytes(row.bytes_in),
                &bytes(row.bytes_out),
                &partial(row.size(), missing, cell_bytes),
                &partial(row.offsets, missing, |it| it.to_string()),
                &kind(row),
            ]);
        };
        for (rows, mut hidden) in [
            (&self.topics, vec!["PARTITION", "LEADER"]),
            (&self.partitions, vec![]),
        ] {
            if rows.iter().flatten().all(|row| kind(row).is_empty()) {
                hidden.push("KIND");
            }
            page.section(rows.as_deref(), logs(), &hidden, log)?;
        }
        let clients = Table::new(&[
            "CLIENT-ID",
            "PRINCIPAL",
            "HOST",
            "REQUESTS/S",
            "IN/S",
            "OUT/S",
        ]);
        page.section(self.clients.as_deref(), clients, &[], |table, row| {
            let bytes_in = bytes(row.bytes_in);
            let bytes_out = bytes(row.bytes_out);
            table.row([
                &row.client_id,
                &row.principal,
                &row.host,
                &count(row.requests),
                &bytes_in,
                &bytes_out,
            ]);
        })?;
        let groups = Table::new(&[
            "GROUP",
            "STATE",
            "MEMBERS",
            "RECORDS/S",
            "LAG",
            "BEHIND-SINCE",
            "ON",
        ]);
        page.section(self.groups.as_deref(), groups, &[], |table, row| {
            let worst = row.worst.as_ref();
            table.row([
                &row.group,
                &row.state,
                &row.members,
                &optional(row.records_out.map(count)),
                &optional(row.lag),
                &optional(worst.and_then(since)),
                &optional(worst.map(|it| format!("{}-{}", it.topic, it.partition))),
            ]);
        })?;
        let lag = Table::new(&["GROUP", "TOPIC", "PARTITION", "LAG", "BEHIND-SINCE"]);
        page.section(self.lag.as_deref(), lag, &[], |table, row| {
            table.row([
                &row.group,
                &row.topic,
                &row.partition,
                &optional(row.lag),
                &optional(since(row)),
            ]);
        })?;
        let pushed = self.client_metrics.as_ref().map(|clients| {
            let all = clients
                .iter()
                .flat_map(|client| client.metrics.iter().map(move |metric| (client, metric)));
            all.collect::<Vec<_>>()
        });
        let metrics = Table::new(&["CLIENT-ID", "METRIC", "VALUE", "LABELS"]);
        page.section(
            pushed.as_deref(),
            metrics,
            &[],
            |table, (client, metric)| {
                let labels: Vec<_> = metric
                    .labels
                    .iter()
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect();
                table.row([
                    &client.client_id,
                    &metric.name,
                    &metric.value,
                    &labels.join(","),
                ]);
            },
        )?;
        self.warnings
            .iter()
            .try_for_each(|warning| writeln!(out, "warning: {}", printable(warning)))
    }
}

struct Page<'a> {
    out: &'a mut dyn Write,
    rows_shown: usize,
    is_begun: bool,
}

impl Page<'_> {
    fn section<T>(
        &mut self,
        rows: Option<&[T]>,
        mut table: Table,
        hidden: &[&str],
        fill: impl Fn(&mut Table, &T),
    ) -> io::Result<()> {
        let Some(rows) = rows else { return Ok(()) };
        if std::mem::replace(&mut self.is_begun, true) {
            writeln!(self.out)?;
        }
        for row in rows.iter().take(self.rows_shown) {
            fill(&mut table, row);
        }
        table.without(hidden).write(self.out)?;
        match rows.len().saturating_sub(self.rows_shown) {
            0 => Ok(()),
            more => writeln!(self.out, "({more} more)"),
        }
    }
}

fn kind(row: &LogRow) -> String {
    let words = [
        row.remote_bytes.map(|_| "tiered"),
        row.mirror.as_ref().map(|_| "mirrored"),
        row.restoring.then_some("restoring"),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(",")
}

fn count(rate: f64) -> String {
    let decimals = usize::from(rate > 0.0 && rate < 10.0);
    format!("{rate:.decimals$}")
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate is not negative, and whole bytes will do"
)]
fn bytes(rate: f64) -> String {
    cell_bytes(rate as u64)
}

/// When the first unread record was written, to the second.
fn since(row: &LagRow) -> Option<String> {
    let behind = row.behind_ms.filter(|_| row.lag > Some(0))?;
    let at = clock::wall().as_millis().saturating_sub_unsigned(behind);
    Some(rfc3339(at - at % 1000))
}
