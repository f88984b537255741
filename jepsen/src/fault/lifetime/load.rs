//! The clients that write records, register schemas and set timers during faults and actions. They
//! record every request in the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result};
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest};
use ottla_platform::sync::Mutex;
use uuid::Uuid;

use super::client::{Client, Coordinator, Producer, accepted};
use super::ledger::{Ledger, RecordId};
use super::pause;
use super::plan::pick;
use super::topics::{SCRATCH, Topic};
use crate::frames::text;
use crate::rng::Rng;

const TRANSACTIONAL_ID: &str = "cashier";
const PAUSE_MS: u64 = 60;
const SCHEMA_PAUSE_MS: u64 = 300;
const TIMER_PAUSE_MS: u64 = 120;

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) client: Client,
    pub(super) topics: BTreeMap<Topic, Uuid>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) rng: Rng,
}

impl Writer {
    /// Writes one batch, and returns the offset after it and the ids of its records.
    pub(super) fn write(
        &mut self,
        topic: Topic,
        partition: i32,
        producer: Option<Producer>,
    ) -> Result<(i64, Vec<RecordId>)> {
        let id = *self.topics.get(topic).context("the topic does not exist")?;
        self.client.with_leader(topic, partition, |client, node| {
            let mut ledger = self.ledger.lock();
            // The number of keys grows, so that some of them stay deleted.
            let keys = 4 + ledger.acknowledged as u64 / 30;
            let records: Vec<_> = (0..=self.rng.below(3))
                .map(|_| {
                    ledger.send(
                        topic,
                        partition,
                        self.rng.below(keys),
                        self.rng.chance(25),
                        producer.is_some(),
                    )
                })
                .collect();
            drop(ledger);
            let mut offset = client.produce(node, topic, id, partition, &records, producer)?;
            for record in &records {
                self.ledger.lock().acknowledge(record.id, offset);
                offset += 1;
            }
            Ok((offset, records.iter().map(|record| record.id).collect()))
        })
    }

    /// Takes a new producer epoch, which aborts any open transaction. Also returns the coordinator.
    pub(super) fn begin(&mut self) -> Result<(i32, Producer)> {
        let node = self
            .client
            .coordinator(Coordinator::Transaction, TRANSACTIONAL_ID)?;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(TRANSACTIONAL_ID).into()))
            .with_transaction_timeout_ms(5000);
        let response = self.client.call(node, 4, &request)?;
        accepted(response.error_code).context("a transactional producer cannot start")?;
        Ok((
            node,
            (
                TRANSACTIONAL_ID,
                response.producer_id.0,
                response.producer_epoch,
            ),
        ))
    }

    /// Writes to two partitions, and then commits, aborts or leaves the transaction open.
    fn transact(&mut self) -> Result<()> {
        // A lost partition with one replica would block the markers of all transactions.
        let topics: Vec<_> = self
            .topics
            .keys()
            .copied()
            .filter(|topic| *topic != SCRATCH)
            .collect();
        let (node, producer) = self.begin()?;
        let mut records = Vec::new();
        // Each batch has the sequence number 0, so the two must go to different partitions.
        for parity in [0, 1] {
            let topic = pick(&topics, &mut self.rng).context("there is no topic")?;
            let mut partitions = self.ledger.lock().partitions(topic);
            partitions.retain(|partition| partition % 2 == parity);
            let partition = pick(&partitions, &mut self.rng).context("there is no partition")?;
            records.extend(self.write(topic, partition, Some(producer))?.1);
            pause(PAUSE_MS);
        }
        if self.rng.chance(15) {
            return Ok(());
        }
        let commits = self.rng.chance(70);
        let request = EndTxnRequest::default()
            .with_transactional_id(text(producer.0).into())
            .with_producer_id(producer.1.into())
            .with_producer_epoch(producer.2)
            .with_committed(commits);
        if commits {
            self.ledger.lock().send_commit(producer.1, &records);
        }
        accepted(self.client.call(node, 5, &request)?.error_code)?;
        if commits {
            self.ledger.lock().acknowledge_commit(&records);
        }
        Ok(())
    }

    fn work(&mut self, has_transactions: bool) -> Result<()> {
        if has_transactions && self.rng.chance(20) {
            return self.transact();
        }
        let topics: Vec<_> = self.topics.keys().copied().collect();
        let topic = pick(&topics, &mut self.rng).context("there is no topic")?;
        let partitions = self.ledger.lock().partitions(topic);
        let partition = pick(&partitions, &mut self.rng).context("there is no partition")?;
        self.write(topic, partition, None).map(drop)
    }
}

/// Clients on threads of their own. Once this is dropped, the ledger has the outcomes of their last
/// requests.
#[derive(Debug, Default)]
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// `registrar` is the client that registers schemas, if the cluster has a registry. `timer`
    /// sets timers, if it can have a schedule topic.
    pub(super) fn start(
        mut writer: Writer,
        has_transactions: bool,
        registrar: Option<Client>,
        timer: Option<Writer>,
    ) -> Self {
        let mut load = Self::default();
        if let Some(mut timer) = timer {
            load.repeat(TIMER_PAUSE_MS, move || timer.set_timer());
        }
        if let Some(mut client) = registrar {
            let ledger = Arc::clone(&writer.ledger);
            load.repeat(SCHEMA_PAUSE_MS, move || client.register(&ledger));
        }
        load.repeat(PAUSE_MS, move || writer.work(has_transactions));
        load
    }

    fn repeat(&mut self, pause_ms: u64, mut work: impl FnMut() -> Result<()> + Send + 'static) {
        let is_stopped = Arc::clone(&self.stop);
        self.threads.push(thread::spawn(move || {
            while !is_stopped.load(Ordering::Relaxed) {
                // Requests fail under faults. The audits check that they succeed afterwards.
                let _ = work();
                pause(pause_ms);
            }
        }));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for handle in self.threads.drain(..) {
            handle.thread().unpark();
            if let Err(panic) = handle.join() {
                std::panic::resume_unwind(panic);
            }
        }
    }
}
