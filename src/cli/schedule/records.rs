//! `ottla schedule records`. The leaders say which records wait, and ordinary fetches read them.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::slice;

use anyhow::{Result, ensure};
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::schedules::{self, Partition, Schedule, Wanted};
use ottla_cli_base::value::{Hex, rfc3339};
use ottla_cli_base::{Reporting, say};
use ottla_client::Client;
use serde::Serialize;

use super::status::warn_of_troubles;
use crate::queries::logs::Logs;

/// The JSON has at most this much of a key or a value.
const SHOWN_BYTES_MAX: usize = 1024;
const CELL_CHARACTERS_MAX: usize = 60;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The schedule
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// List at most this many records, and no more than 1000
    #[arg(short = 'n', long, value_name = "N", default_value = "20", value_parser = clap::value_parser!(u16).range(1..=1000))]
    max_messages: u16,
    #[command(flatten)]
    key: Key,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(super) struct Key {
    /// The record's key, as text
    #[arg(short, long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// The record's key, as hexadecimal digits
    #[arg(long, value_name = "HEX", conflicts_with = "key")]
    key_hex: Option<Hex>,
}

#[derive(Debug, Serialize)]
struct Listing {
    topic: String,
    records: Vec<Waiting>,
    /// False if a partition has not said which of its records wait, or has not counted all of them.
    is_complete: bool,
}

/// `key` and `value` are null unless they are text.
#[derive(Debug, Serialize)]
struct Waiting {
    #[serde(flatten)]
    place: Place,
    key: Option<String>,
    /// Null if the record has no key, or a key of more than 1 KiB.
    key_hex: Option<String>,
    value: Option<String>,
    value_bytes: Option<usize>,
}

/// Ordered like the deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Place {
    pub(super) due_ms: i64,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Key {
    pub(super) fn bytes(&self) -> Option<&[u8]> {
        let hex = self.key_hex.as_ref().map(|it| &it.0[..]);
        self.key.as_deref().map(str::as_bytes).or(hex)
    }
}

/// The first waiting records, and the partitions that were asked.
pub(super) async fn find(
    client: &mut Client,
    schedule: &Schedule,
    wanted: Wanted<'_>,
) -> Result<(Vec<Place>, Vec<Partition>)> {
    let mut found = schedules::partitions(client, slice::from_ref(&schedule.topic), wanted).await?;
    let partitions = found.remove(&schedule.topic).unwrap_or_default();
    let mut places = Vec::new();
    for Partition {
        partition, records, ..
    } in &partitions
    {
        places.extend(records.iter().map(|&(due_ms, offset)| Place {
            due_ms,
            partition: *partition,
            offset,
        }));
    }
    places.sort_unstable();
    places.truncate(wanted.count.into());
    Ok((places, partitions))
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let topic = options.topic;
    let schedule = schedules::named(&mut client, &topic).await?;
    let wanted = Wanted {
        count: options.max_messages,
        key: options.key.bytes(),
    };
    ensure!(
        wanted.key.is_none() || schedule.replace,
        "only a schedule with schedule.replace=true knows its waiting records by key; `ottla find` searches all records of {topic}"
    );
    let (places, mut partitions) = find(&mut client, &schedule, wanted).await?;
    let waiting: i64 = partitions.iter().filter_map(|it| it.waiting).sum();
    let mut logs = Logs::new(client);
    let mut records = Vec::new();
    for place in places {
        let found = logs
            .record_at(&(topic.clone(), place.partition), place.offset)
            .await?;
        records.extend(found.map(|record| {
            Waiting {
                place,
                key: record.key.as_deref().and_then(text_of),
                key_hex: record
                    .key
                    .as_deref()
                    .filter(|it| it.len() <= SHOWN_BYTES_MAX)
                    .map(hex_of),
                value: record.value.as_deref().and_then(text_of),
                value_bytes: record.value.as_ref().map(Vec::len),
            }
        }));
    }
    partitions.retain(|it| it.unread != Some(0));
    warn_of_troubles(&topic, &partitions);
    if partitions.iter().any(|it| it.unread.is_some()) {
        say(
            "note: the newest records are not listed, because they are not committed yet or follow an open transaction",
        );
    }
    if wanted.key.is_none() && waiting > i64::from(wanted.count) {
        say(&format!(
            "note: these are the first {} of {waiting} waiting records",
            wanted.count
        ));
    }
    let listing = Listing {
        topic,
        records,
        is_complete: partitions.is_empty(),
    };
    print(&listing, options.reporting.format())
}

/// A schema's id begins with a zero byte, which is valid UTF-8 but no text.
fn text_of(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().filter(|it| !it.contains('\0'))?;
    Some(text[..text.floor_char_boundary(SHOWN_BYTES_MAX)].to_owned())
}

fn hex_of(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut digits, byte| {
        // Writing to a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
        digits
    })
}

fn cell(text: Option<&str>) -> String {
    optional(
        text.map(|text| match text.char_indices().nth(CELL_CHARACTERS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.to_owned(),
        }),
    )
}

impl Report for Listing {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["DUE", "PARTITION", "OFFSET", "KEY", "VALUE"]);
        for one in &self.records {
            let binary_key = one.key_hex.as_ref().map(|it| format!("0x{it}"));
            let binary_value = one.value_bytes.map(|it| format!("({it} bytes)"));
            table.row([
                &rfc3339(one.place.due_ms),
                &one.place.partition,
                &one.place.offset,
                &cell(one.key.as_deref().or(binary_key.as_deref())),
                &cell(
                    one.value
                        .as_deref()
                        .filter(|it| !it.is_empty())
                        .or(binary_value.as_deref()),
                ),
            ]);
        }
        table.write(out)
    }
}
