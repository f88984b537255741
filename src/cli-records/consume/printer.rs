//! Prints records, up to a limit.

use std::io::Write;

use anyhow::Result;
use ottla_cli_base::output::{Stdout, classify};
use ottla_cli_base::say;
use ottla_wire::messages::fetch::PartitionData;
use ottla_wire::messages::share_fetch;
use ottla_wire::records::Records;

use super::decoding::{Reading, Side, Waiting, needs_decoding};
use super::fetch::Wanted;
use super::format::{RecordFormat, Shown};
use super::json::{write_decoded_json, write_json, write_lent_json};
use super::records::{for_each_record, has_abort, next_position};

pub(super) struct Printer {
    out: Stdout,
    style: Style,
    left: Option<u64>,
    has_printed: bool,
    /// Whether the warning that the output includes aborted records is still to be printed.
    warns_of_aborts: bool,
    /// Whether the hint about `--decode` is still to be printed.
    suggests_decoding: bool,
    decoder: Option<Waiting>,
}

pub(super) enum Style {
    Format(RecordFormat),
    Json,
    /// Nothing is printed: each record goes to this function.
    Observed(Box<dyn FnMut(&Shown<'_>)>),
}

impl Printer {
    pub(super) fn new(style: Style, limit: Option<u64>) -> Self {
        Self {
            out: Stdout::lock(),
            style,
            left: limit,
            has_printed: false,
            warns_of_aborts: false,
            suggests_decoding: false,
            decoder: None,
        }
    }

    /// Makes the printer warn once when it passes the end of an aborted transaction.
    pub(super) fn warn_of_aborts(&mut self) {
        self.warns_of_aborts = true;
    }

    /// Makes the printer point to `--decode` once when it prints an encoded value as it is.
    pub(super) fn suggest_decoding(&mut self) {
        self.suggests_decoding =
            matches!(&self.style, Style::Format(format) if format.decodes(Side::Value));
    }

    pub(super) fn decode_with(&mut self, decoder: Waiting) {
        self.decoder = Some(decoder);
    }

    pub(super) fn has_printed(&self) -> bool {
        self.has_printed
    }

    /// As many records as were asked for have been printed.
    pub(super) fn is_full(&self) -> bool {
        self.left == Some(0)
    }

    /// Prints the fetched records, and advances `next` to the first offset that was not printed,
    /// even on an error.
    pub(super) fn print(
        &mut self,
        wanted: &Wanted,
        data: &PartitionData<'_>,
        next: &mut i64,
    ) -> Result<()> {
        if self.is_full() {
            return Ok(());
        }
        let aborted = data.aborted_transactions.iter().flatten();
        let aborted = aborted
            .map(|one| (one.first_offset, one.producer_id))
            .collect();
        let records = bytes_of(data);
        let mut is_cut = false;
        for_each_record(
            &wanted.topic,
            wanted.partition,
            records,
            wanted.position,
            aborted,
            |record| {
                is_cut = wanted.until.is_some_and(|until| record.offset >= until);
                if !is_cut {
                    self.record(record, None)?;
                    *next = record.offset + 1;
                    is_cut = self.is_full();
                }
                Ok(!is_cut)
            },
        )?;
        if !is_cut {
            // The last record may be followed by offsets that have no record.
            *next = next_position(bytes_of(data), wanted.position);
        }
        // A marker directly after the last printed record may be the one that aborts it.
        let passed = wanted.position..next.saturating_add(1);
        if self.warns_of_aborts && has_abort(bytes_of(data), &passed) {
            self.warns_of_aborts = false;
            say(&format!(
                "warning: {wanted} holds an aborted transaction, whose records are printed like any others; add \
                 `--isolation read_committed` to leave them out"
            ));
        }
        Ok(())
    }

    /// How many more records may be printed, up to `most`.
    pub(super) fn room(&self, most: u16) -> u16 {
        let left = self.left.and_then(|left| u16::try_from(left).ok());
        left.map_or(most, |left| left.min(most))
    }

    /// Prints the records that a share group has lent, and skips the others in their batches. Adds
    /// their offsets to `printed`, even if it fails, and returns whether it has printed all of
    /// them.
    pub(super) fn print_lent(
        &mut self,
        topic: &str,
        data: &share_fetch::PartitionData<'_>,
        printed: &mut Vec<i64>,
    ) -> Result<bool> {
        let bytes = data.records.as_ref().and_then(Records::as_slice);
        let partition = data.partition_index;
        let records = bytes.unwrap_or_default();
        let mut ranges = data.acquired_records.iter().peekable();
        let mut is_cut = false;
        for_each_record(topic, partition, records, 0, Vec::new(), |record| {
            let offset = record.offset;
            while ranges.next_if(|lent| lent.last_offset < offset).is_some() {}
            let Some(lent) = ranges.peek() else {
                return Ok(false);
            };
            if lent.first_offset <= offset {
                is_cut = self.is_full();
                if !is_cut {
                    self.record(record, Some(lent.delivery_count))?;
                    printed.push(offset);
                }
            }
            Ok(!is_cut)
        })?;
        Ok(!is_cut)
    }

    fn record(&mut self, record: &Shown<'_>, delivery_count: Option<i16>) -> Result<()> {
        if self.suggests_decoding && needs_decoding(record) {
            self.suggests_decoding = false;
            say(&format!(
                "note: values of topic {} seem to be encoded with a schema; add --decode to print them as JSON",
                record.topic
            ));
        }
        let mut readings = None;
        if let Some(decoder) = &mut self.decoder {
            let mut read = |side| match &self.style {
                Style::Format(format) if !format.decodes(side) => Ok(Reading::default()),
                _ => decoder.read(record, side),
            };
            readings = Some([read(Side::Key)?, read(Side::Value)?]);
        }
        match (&mut self.style, readings) {
            (Style::Format(format), None) => format.write(record, &mut self.out),
            (Style::Format(format), Some(readings)) => {
                let [key, value] = readings.map(|it| it.text().map(String::into_bytes));
                let shown = [
                    key.as_deref().or(record.key),
                    value.as_deref().or(record.value),
                ];
                format.write_with(record, shown, &mut self.out)
            }
            (Style::Json, Some(readings)) => {
                write_decoded_json(record, readings, delivery_count, &mut self.out)
            }
            (Style::Json, None) => match delivery_count {
                Some(count) => write_lent_json(record, count, &mut self.out),
                None => write_json(record, &mut self.out),
            },
            (Style::Observed(each), _) => {
                each(record);
                Ok(())
            }
        }
        .map_err(classify)?;
        self.has_printed = true;
        self.left = self.left.map(|left| left.saturating_sub(1));
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        self.out.flush().map_err(classify)
    }
}

pub(super) fn bytes_of<'r>(data: &'r PartitionData<'_>) -> &'r [u8] {
    let records = data.records.as_ref();
    records.and_then(Records::as_slice).unwrap_or_default()
}
