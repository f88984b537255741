//! A client that costs next to nothing: it sends one prepared batch again and again, or fetches
//! such batches back, and checks every answer. Prints its figures as one JSON object.

#![expect(
    clippy::cast_precision_loss,
    reason = "figures are printed with a few digits"
)]

mod wire;

use std::collections::VecDeque;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use clap::Parser;
use hdrhistogram::Histogram;
use ottla::clock::{uptime, wall};
use ottla_storage::batch::{BatchBuilder, Compression, CompressionLevels, NewRecord};

#[derive(Debug, Parser)]
struct Options {
    /// The brokers. If there are several, the first is asked which leads what
    #[arg(long, value_delimiter = ',', required = true)]
    brokers: Vec<SocketAddr>,
    #[arg(long)]
    topic: String,
    /// Fetch from partition 0, a batch with each request, what a run with the same batch has
    /// written
    #[arg(long)]
    fetch: bool,
    /// A file from which the values are cut
    #[arg(long)]
    text: PathBuf,
    /// Bytes in a value
    #[arg(long, default_value = "1024")]
    size: usize,
    /// Records in a batch
    #[arg(long, default_value = "960")]
    records: u32,
    /// Give the records keys, as a compacted topic demands
    #[arg(long)]
    keys: bool,
    #[arg(long, default_value = "none", value_parser = ["none", "lz4", "zstd"])]
    codec: String,
    /// Partitions that take turns
    #[arg(long, default_value = "1")]
    partitions: i32,
    /// Partitions in a request
    #[arg(long, default_value = "1")]
    batches: usize,
    /// Connections to each broker, which take turns
    #[arg(long, default_value = "1")]
    connections: usize,
    /// Requests in flight
    #[arg(long, default_value = "4")]
    depth: usize,
    /// Requests a second, one in flight; latency counts from when each was due
    #[arg(long)]
    rate: Option<u32>,
    /// Stop after this many requests
    #[arg(long, default_value_t = u32::MAX)]
    requests: u32,
    /// Stop after this time
    #[arg(long, default_value_t = f64::INFINITY)]
    seconds: f64,
}

impl Options {
    fn batch(&self) -> Result<Bytes> {
        let codec = match self.codec.as_str() {
            "lz4" => Compression::Lz4,
            "zstd" => Compression::Zstd,
            _ => Compression::None,
        };
        let mut builder = BatchBuilder::new().compression(codec, CompressionLevels::default());
        let text = std::fs::read(&self.text)?;
        let timestamp = wall();
        let mut values = text.chunks_exact(self.size);
        for key in (0..self.records).map(u32::to_be_bytes) {
            builder.append(&NewRecord {
                timestamp,
                key: self.keys.then_some(&key[..]),
                value: Some(values.next().context("the text is shorter than a batch")?),
                headers: &[],
            })?;
        }
        Ok(builder.build()?.into())
    }

    /// The requests of one round over all partitions, as a broker's position in the list and its
    /// partitions.
    fn round(&self, buffer: &mut [u8]) -> Result<Vec<(usize, Vec<i32>)>> {
        let led = match self.brokers.len() {
            1 => vec![(0..self.partitions).collect()],
            _ => wire::leaders(&self.brokers, &self.topic, buffer)?,
        };
        let mut round = Vec::new();
        for (broker, partitions) in led.iter().enumerate() {
            round.extend(
                partitions
                    .chunks(self.batches)
                    .map(|some| (broker, some.to_vec())),
            );
        }
        round.sort_by_key(|(_, partitions)| partitions[0]);
        Ok(round)
    }
}

fn main() -> Result<()> {
    let options = Options::parse();
    let mut memory = vec![0; 16 << 20];
    let aligned = memory.as_ptr().align_offset(4096);
    let buffer = &mut memory[aligned..];
    let batch = options.batch()?;
    let round = options.round(buffer)?;
    let connect = |broker| {
        (0..options.connections)
            .map(|_| wire::connect(broker))
            .collect()
    };
    let sockets: Vec<Vec<TcpStream>> =
        options.brokers.iter().map(connect).collect::<Result<_>>()?;

    let depth = options.rate.map_or(options.depth, |_| 1);
    let mut in_flight = VecDeque::new();
    let mut latencies = Histogram::<u64>::new(3)?;
    let mut by_second = Vec::<usize>::new();
    let mut longest_gap = Duration::ZERO;
    let start = uptime();
    let now = || uptime().saturating_sub(start);
    let mut sent = 0;
    let mut answered_at = Duration::ZERO;
    loop {
        while in_flight.len() < depth
            && sent < options.requests
            && now().as_secs_f64() < options.seconds
        {
            let due = options
                .rate
                .map_or_else(now, |rate| Duration::from_secs(sent.into()) / rate);
            while let Some(early) = due.checked_sub(now()) {
                std::thread::park_timeout(early);
            }
            let (broker, partitions) = &round[sent as usize % round.len()];
            let socket = &sockets[*broker][sent as usize % options.connections];
            if options.fetch {
                let offset = i64::from(sent) * i64::from(options.records);
                wire::fetch(socket, &options.topic, offset, batch.len())?;
            } else {
                wire::produce(socket, &options.topic, partitions, &batch)?;
            }
            in_flight.push_back((socket, due, partitions.len()));
            sent += 1;
        }
        let Some((socket, due, batches)) = in_flight.pop_front() else {
            break;
        };
        if options.fetch {
            wire::check_fetched(socket, buffer, batch.len())?;
        } else {
            wire::check_produced(socket, buffer, batches)?;
        }
        let before = std::mem::replace(&mut answered_at, now());
        longest_gap = longest_gap.max(answered_at.saturating_sub(before));
        latencies.record(answered_at.saturating_sub(due).as_micros().try_into()?)?;
        let second = usize::try_from(answered_at.as_secs())?;
        by_second.resize(second + 1, 0);
        by_second[second] += batches * options.records as usize;
    }
    let figures = serde_json::json!({
        "records": by_second.iter().sum::<usize>(),
        "seconds": answered_at.as_secs_f64(),
        "p99_ms": latencies.value_at_quantile(0.99) as f64 / 1e3,
        "longest_gap_s": longest_gap.as_secs_f64(),
        "records_by_second": by_second,
    });
    Ok(writeln!(std::io::stdout(), "{figures}")?)
}
