//! Counts a benchmark's records and their latencies, shows progress on a terminal, and builds the
//! report.

#![expect(
    clippy::cast_precision_loss,
    reason = "rates are printed with a few digits"
)]

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use ottla_telemetry::clock;
use serde::Serialize;

use ottla_cli_base::output::{Report, Table, optional};

/// One hour, in microseconds. Longer latencies are recorded as this value.
const LATENCY_MAX: u64 = 3_600_000_000;
const SIGNIFICANT_DIGITS: u8 = 3;

pub(super) struct Meter {
    start: Duration,
    records: u64,
    bytes: u64,
    /// In microseconds.
    latencies: Histogram<u64>,
    progress: ProgressBar,
    /// The record count at which progress is next updated. An update reads the clock, which costs
    /// more than handling a small record.
    show_at: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct Measured {
    records: u64,
    /// Keys and values before compression.
    bytes: u64,
    seconds: f64,
    records_per_second: f64,
    bytes_per_second: f64,
    latency_ms: Option<Percentiles>,
}

#[derive(Debug, Serialize)]
struct Percentiles {
    p50: f64,
    p95: f64,
    p99: f64,
    p999: f64,
    max: f64,
}

impl Meter {
    pub(super) fn start() -> Result<Self> {
        let style = ProgressStyle::with_template("{human_pos} records  {per_sec:0}  {elapsed}")?;
        let progress = ProgressBar::no_length()
            .with_style(style)
            .with_finish(ProgressFinish::AndClear);
        if !progress.is_hidden() {
            progress.enable_steady_tick(Duration::from_millis(200));
        }
        Ok(Self {
            start: clock::uptime(),
            records: 0,
            bytes: 0,
            latencies: Histogram::new_with_max(LATENCY_MAX, SIGNIFICANT_DIGITS)?,
            progress,
            show_at: 0,
        })
    }

    /// Counts one record.
    pub(super) fn count(&mut self, size: usize, latency: Option<Duration>) {
        self.records += 1;
        self.bytes += size as u64;
        if let Some(latency) = latency {
            let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            self.latencies.saturating_record(micros);
        }
        if self.records >= self.show_at {
            self.progress.set_position(self.records);
            self.show_at = self.records + self.records / 10_000;
        }
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn finish(&self) -> Measured {
        let seconds = clock::uptime().saturating_sub(self.start).as_secs_f64();
        self.progress.finish_and_clear();
        let at = |quantile| self.latencies.value_at_quantile(quantile) as f64 / 1e3;
        Measured {
            records: self.records,
            bytes: self.bytes,
            seconds,
            records_per_second: (self.records as f64 / seconds).round(),
            bytes_per_second: (self.bytes as f64 / seconds).round(),
            latency_ms: (!self.latencies.is_empty()).then(|| Percentiles {
                p50: at(0.5),
                p95: at(0.95),
                p99: at(0.99),
                p999: at(0.999),
                max: at(1.0),
            }),
        }
    }
}

impl Report for Measured {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let latencies = ["P50-MS", "P95-MS", "P99-MS", "P99.9-MS", "MAX-MS"];
        let headers = [&["RECORDS", "SECONDS", "RECORDS/S", "MB/S"][..], &latencies].concat();
        let ms = |pick: fn(&Percentiles) -> f64| {
            optional(
                self.latency_ms
                    .as_ref()
                    .map(|all| format!("{:.2}", pick(all))),
            )
        };
        let mut table = Table::new(&headers);
        table.row([
            &self.records,
            &format!("{:.2}", self.seconds),
            &self.records_per_second,
            &format!("{:.2}", self.bytes_per_second / 1e6),
            &ms(|all| all.p50),
            &ms(|all| all.p95),
            &ms(|all| all.p99),
            &ms(|all| all.p999),
            &ms(|all| all.max),
        ]);
        if self.latency_ms.is_none() {
            table = table.without(&latencies);
        }
        table.write(out)
    }
}
