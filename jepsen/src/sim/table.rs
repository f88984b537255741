//! A compacted topic in a simulated cluster: its writers and its cleaner.

use bytes::BytesMut;
use ottla::metadata::PartitionIndex;
use ottla::replica::ReplicaKey;
use ottla::replica::view::View;
use ottla_storage::compact::{CleanTools, Waiting};
use ottla_storage::{Clock as _, LogView, ProducerEpoch, ProducerId};

use super::check::{Violation, broken};
use super::client::{self, Answer, Told};
use super::log_content;
use super::node::{Process, position};
use super::world::World;
use crate::table::{self, Table};

const PRODUCER: i64 = 7;
/// The number of keys. It is small, so that most records are superseded soon.
const KEYS: u64 = 4;
/// How long the producer waits for an answer.
const PATIENCE: u64 = 500;
/// The maximum number of times that a round of the cleaner may wait.
const PASSES_MAX: u32 = 1_000;

/// The producer of the table.
#[derive(Debug)]
pub(super) struct Writer {
    table: Table,
    /// The unanswered batch: its checksum, and when it was last sent.
    unanswered: Option<(u32, u64)>,
}

impl Default for Writer {
    fn default() -> Self {
        let id = ProducerId::from_wire(PRODUCER).unwrap_or(ProducerId::ZERO);
        Self {
            table: Table::new(id, ProducerEpoch::ZERO, KEYS),
            unanswered: None,
        }
    }
}

impl Writer {
    /// Handles an answer. A sequence error counts only from the current leader, because a deposed
    /// one may lack the previous batch.
    fn hear(&mut self, told: &Told, leads: bool) -> Result<(), Violation> {
        if self.unanswered.is_none_or(|(crc, _)| crc != told.crc) {
            return Ok(());
        }
        match told.answer {
            Answer::Done(done) => self.table.acknowledged(done.base_offset.get()),
            Answer::OutOfSequence if leads => {
                let what = "it refuses the next batch of its only producer";
                return Err(broken("producer", told.node, told.key, what));
            }
            // The producer will send the batch again.
            Answer::OutOfSequence | Answer::NotWritten | Answer::ReadOnly | Answer::Unclear => {}
        }
        self.unanswered = None;
        Ok(())
    }

    /// Checks that a log has the latest record of each key and the producer's last batch.
    pub(super) fn check(
        &self,
        node: usize,
        key: ReplicaKey,
        log: &LogView,
    ) -> Result<(), Violation> {
        let bytes = log_content::bytes(log).map_err(|error| broken("S4", node, key, &error))?;
        let checked = self.table.check(&bytes);
        checked.map_err(|what| broken("compaction", node, key, &what))
    }
}

/// Runs the work that a round of the cleaner waits for: the log's writer, and the file operations.
struct Writers<'a> {
    process: &'a Process,
    passes: u32,
}

impl std::fmt::Debug for Writers<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writers").finish_non_exhaustive()
    }
}

impl Waiting for Writers<'_> {
    fn pass(&mut self, _time: std::time::Duration) -> bool {
        self.process.work();
        self.process.directory.run_pending();
        self.passes += 1;
        self.passes < PASSES_MAX
    }
}

impl World<'_> {
    fn table_key(&self) -> Option<ReplicaKey> {
        let (topic, partition) = self.oracle.table.zip(PartitionIndex::from_wire(0))?;
        Some(ReplicaKey { topic, partition })
    }

    /// Writes the idempotent producer's next batch, or a batch of another producer.
    pub(super) fn put(&mut self, is_by_producer: bool) {
        let Some(key) = self.table_key() else {
            return;
        };
        let Some(node) = self.leader_of(key) else {
            return;
        };
        let is_patient = |(_, at): (u32, u64)| self.now < at + PATIENCE;
        let waits = is_by_producer && self.oracle.writer.unanswered.is_some_and(is_patient);
        if waits || self.nodes.get(node).is_some_and(|node| node.is_paused) {
            return;
        }
        let number = self.number();
        let now = self.now;
        let wall = self.clock.wall();
        let mut rng = self.rng.fork();
        let bytes = if is_by_producer {
            let writer = &mut self.oracle.writer;
            let bytes = writer.table.batch(wall, &mut rng).to_vec();
            writer.unanswered = Some((log_content::crc_of(&bytes), now));
            bytes
        } else {
            table::other_producers_batch(&number.to_string(), KEYS, wall, &mut rng)
        };
        let deadline = self.produce_deadline();
        let ears = self.ears.clone();
        if let Some(replica) = self.process(node).and_then(|process| process.replica(key)) {
            let batch = BytesMut::from(&bytes[..]);
            client::produce(&replica, node, &ears, batch, 1, is_by_producer, deadline);
            self.touch(node);
        }
    }

    /// Whether a node leads a partition by the latest metadata, and knows it.
    pub(super) fn leads(&self, node: usize, key: ReplicaKey) -> bool {
        let image = self.quorum.image();
        let topic = image.topics().by_id(key.topic);
        let partition = topic.and_then(|topic| topic.partition(key.partition));
        let process = self.nodes.get(node).and_then(|node| node.process.as_ref());
        let replica = process.and_then(|process| process.replica(key));
        partition.zip(replica).is_some_and(|(partition, replica)| {
            partition.leader.map(position) == Some(node)
                && matches!(&**replica.view(), View::Led(led) if led.state.leader_epoch == partition.leader_epoch)
        })
    }

    pub(super) fn hear_of_table(&mut self, told: &Told) -> Result<(), Violation> {
        let key = told.key;
        // An unclean election may have lost the producer's batches too.
        if self.oracle.has_lost(key) {
            return Ok(());
        }
        let leads = self.leads(told.node, key);
        self.oracle.writer.hear(told, leads)
    }

    /// Runs the cleaner on each of a node's logs that is due.
    pub(super) fn clean(&mut self, node: usize) {
        let hash_key = u128::from(self.rng.next_u64()).to_be_bytes();
        if self.nodes.get(node).is_some_and(|node| node.is_paused) {
            return;
        }
        let Some(process) = self.process(node) else {
            return;
        };
        let tools = CleanTools {
            map_bytes: 1 << 16,
            map_load_percent: 90,
            io_bytes: 1 << 16,
            bytes_per_second: None,
            hash_key,
            counters: std::sync::Arc::default(),
        };
        let mut rounds = 0;
        for log in process.directory.compacted() {
            let is_due = log
                .dirtiness()
                .is_ok_and(|dirtiness| log.is_due(&dirtiness));
            if !log.is_uncleanable() && is_due {
                let mut writers = Writers { process, passes: 0 };
                rounds += u64::from(log.clean(&tools, &mut writers).is_ok());
            }
        }
        for _ in 0..rounds {
            self.counts.add("log cleaned");
        }
        self.touch(node);
    }
}
