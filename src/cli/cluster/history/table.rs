//! Prints the history for a terminal: one row for each recorded point, and then the events.

use std::fmt::Display;
use std::io::{self, Write};

use ottla_cli_base::output::{Report, Table, optional, printable};
use ottla_cli_base::value::{cell_bytes, rfc3339, span};
use ottla_telemetry::history::{Event, EventKind, Figure};

use super::report::History;

const COLUMNS: [(&str, Figure); 12] = [
    ("RECORDS-IN/S", Figure::RecordsIn),
    ("COMMITTED/S", Figure::RecordsOut),
    ("IN/S", Figure::BytesIn),
    ("OUT/S", Figure::BytesOut),
    ("SIZE", Figure::Bytes),
    ("ON-DISK", Figure::DiskBytes),
    ("PRODUCE-P50", Figure::ProduceMedianMs),
    ("PRODUCE-P99", Figure::ProduceP99Ms),
    ("LAG", Figure::Lag),
    ("LAG-UNKNOWN", Figure::UnknownLag),
    ("BEHIND", Figure::BehindMs),
    ("NEW-LEADERS", Figure::LeaderChanges),
];

impl Report for History {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.has_figures() {
            self.points().write(out)?;
        } else {
            writeln!(out, "no figures were recorded in this time")?;
        }
        if !self.events.is_empty() {
            let mut table = Table::new(&["SINCE", "UNTIL", "BROKER", "EVENT"]);
            for event in &self.events {
                let until = optional(event.until_ms.map(rfc3339));
                table.row([
                    &rfc3339(event.since_ms),
                    &until,
                    &event.broker,
                    &describe(event),
                ]);
            }
            writeln!(out)?;
            table.write(out)?;
        }
        self.warnings
            .iter()
            .try_for_each(|it| writeln!(out, "warning: {}", printable(it)))
    }
}

impl History {
    fn points(&self) -> Table {
        let mut headers = vec!["TIME"];
        headers.extend(COLUMNS.map(|(header, _)| header));
        let mut table = Table::new(&headers);
        for (index, time) in self.times_ms.iter().enumerate() {
            let cells = COLUMNS.map(|(_, figure)| {
                let value = self.series.get(&figure).and_then(|it| *it.get(index)?);
                optional(value.map(|it| cell(figure, it)))
            });
            if cells.iter().all(String::is_empty) {
                continue;
            }
            let time = rfc3339(*time);
            let mut row = [&time as &dyn Display; 1 + COLUMNS.len()];
            for (place, text) in row.iter_mut().skip(1).zip(&cells) {
                *place = text;
            }
            table.row(row);
        }
        let absent = COLUMNS
            .iter()
            .filter(|(_, figure)| !self.series.contains_key(figure));
        table.without(&absent.map(|(header, _)| *header).collect::<Vec<_>>())
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "no figure is negative"
)]
fn cell(figure: Figure, value: f32) -> String {
    match figure {
        Figure::RecordsIn | Figure::RecordsOut => format!("{value:.1}"),
        Figure::BytesIn | Figure::BytesOut | Figure::Bytes | Figure::DiskBytes => {
            cell_bytes(value as u64)
        }
        Figure::ProduceMedianMs | Figure::ProduceP99Ms => format!("{value:.2}ms"),
        Figure::Lag | Figure::LeaderChanges => format!("{value:.0}"),
        Figure::UnknownLag => "yes".to_owned(),
        Figure::BehindMs => span(value as u64),
    }
}

fn describe(event: &Event) -> String {
    match (&event.problem, event.kind) {
        (Some(it), _) => format!("{} ({}): {}", it.severity.name(), it.code, it.message),
        (None, EventKind::Restart) => "restarted".to_owned(),
        (None, EventKind::Crash) => {
            "restarted after an unclean stop; its figures of this time are missing".to_owned()
        }
        (None, _) => "started, and began its history".to_owned(),
    }
}
