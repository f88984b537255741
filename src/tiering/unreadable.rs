//! Remembers the objects of tiered partitions that a reader, a sweep or a verification has found
//! damaged or missing. The leader keeps their local records and uploads them again. A finding ends
//! when its object can be read, or is no longer needed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use ottla_broker::findings::FindingsFile;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::manifest::Span;
use ottla_remote::name::Directory;
use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Agent, REPORT_EVERY};

const FILE: &str = "unreadable-objects.json";
const FINDINGS_MAX: usize = 100_000;
const SHOWN_MAX: usize = 20;
/// The pause after a chunk was downloaded again and is still unreadable.
const RECHECK_EVERY: Duration = Duration::from_mins(1);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Finding {
    topic: [u8; 16],
    partition: i32,
    /// This is not stored, so after a restart it is `None` until the loss is found again.
    #[serde(skip)]
    first_offset: Option<i64>,
    last_offset: i64,
    since_ms: i64,
    message: String,
}

/// The findings, by the nonces of their chunks.
#[derive(Default)]
pub(super) struct Unreadable(RefCell<BTreeMap<String, Finding>>);

impl Finding {
    fn key(&self) -> Option<ReplicaKey> {
        Some(ReplicaKey {
            topic: TopicId::from_wire(self.topic)?,
            partition: PartitionIndex::from_wire(self.partition)?,
        })
    }

    fn is_retained(&self, agent: &Agent) -> bool {
        let log = self.key().and_then(|key| agent.broker.remote.log(key));
        log.is_some_and(|it| (it.start..it.end).contains(&self.last_offset))
    }
}

fn format_nonce(nonce: u64) -> String {
    format!("{nonce:016x}")
}

fn parse_nonce(nonce: &str) -> u64 {
    u64::from_str_radix(nonce, 16).unwrap_or(0)
}

impl Unreadable {
    /// The nonces and the last offsets of a partition's lost objects.
    pub(super) fn of(&self, key: ReplicaKey) -> BTreeMap<u64, i64> {
        let all = self.0.borrow();
        all.iter()
            .filter(|(_, it)| it.key() == Some(key))
            .map(|(nonce, it)| (parse_nonce(nonce), it.last_offset))
            .collect_tree()
    }

    /// The offsets that are known to be lost in each partition.
    pub(super) fn offsets(&self) -> BTreeMap<ReplicaKey, Vec<Range<Offset>>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for finding in self.0.borrow().values() {
            let first = finding.first_offset.unwrap_or(finding.last_offset);
            if let Some(key) = finding.key()
                && let Some(first) = Offset::from_wire(first)
                && let Some(last) = Offset::from_wire(finding.last_offset)
            {
                all.entry(key).or_default().push(first..last.next());
            }
        }
        all
    }

    pub(super) fn add(&self, key: ReplicaKey, chunk: &Span, message: String) {
        self.add_object(
            key,
            chunk.object.nonce,
            chunk.object.number,
            chunk.extent.end - 1,
            message,
        );
    }

    pub(super) fn add_object(
        &self,
        key: ReplicaKey,
        nonce: u64,
        first_offset: i64,
        last_offset: i64,
        message: String,
    ) {
        let mut all = self.0.borrow_mut();
        if let Some(known) = all.get_mut(&format_nonce(nonce)) {
            known.first_offset = Some(first_offset);
        } else if all.len() < FINDINGS_MAX {
            tracing::error!(problem = message, "an object in the store cannot be read");
            let finding = Finding {
                topic: key.topic.to_bytes(),
                partition: key.partition.get(),
                first_offset: Some(first_offset),
                last_offset,
                since_ms: clock::wall().as_millis(),
                message,
            };
            all.insert(format_nonce(nonce), finding);
        }
    }

    pub(super) fn remove(&self, chunk: &Span) {
        self.0
            .borrow_mut()
            .remove(&format_nonce(chunk.object.nonce));
    }

    pub(super) fn problems(&self, agent: &Agent) -> Vec<Problem> {
        let mut all = self.0.borrow_mut();
        all.retain(|_, it| it.is_retained(agent));
        let problems = all.values().take(SHOWN_MAX).map(|it| {
            let cure = format!(
                "put an intact copy of the object back; otherwise save the partition's earlier \
                 records, delete them together with the lost ones by running \
                 `ottla topic trim {} -p {} --to-offset {}`, and run `ottla backup now`",
                it.key().map_or_default(|key| agent.topic_name(key.topic)),
                it.partition,
                it.last_offset + 1
            );
            let mut problem = Problem::new(Code::ObjectUnreadable, &it.message).with_cure(cure);
            problem.since_ms = it.since_ms;
            problem.affecting("partition", it.key().map(|key| agent.name_of(key)))
        });
        problems.collect()
    }
}

/// Loads the stored findings, and returns the task that saves them and checks them again.
pub(super) async fn load(agent: Rc<Agent>) -> impl Future<Output = ()> {
    let mut file = FindingsFile::load(&agent.broker, FILE).await;
    agent.unreadable.0.replace(file.saved.clone());
    async move {
        let current = || agent.unreadable.0.borrow().clone();
        let save = async {
            loop {
                sleep(REPORT_EVERY).await;
                file.save(current()).await;
            }
        };
        let watch = async {
            let mut checked = BTreeSet::new();
            let mut cleared_at = clock::mono();
            loop {
                for key in current().values().filter_map(Finding::key) {
                    // A new lineage triggers a recheck, because a leader starts one when it
                    // replaces an object.
                    if checked.insert((key, agent.broker.remote.log(key).map(|it| it.lineage))) {
                        recheck(&agent, key).await;
                    }
                }
                if clock::mono().since(cleared_at) > RECHECK_EVERY {
                    (checked, cleared_at) = (BTreeSet::new(), clock::mono());
                }
                sleep(REPORT_EVERY).await;
            }
        };
        tokio::join!(save, watch);
    }
}

/// Clears a partition's findings whose objects are no longer lost. It goes from the newest offsets
/// backwards, and stops at the first object that is still lost.
pub(super) async fn recheck(agent: &Agent, key: ReplicaKey) {
    let (Ok(connection), directory) = (
        agent.connection(),
        Directory::Tier(key.topic, key.partition),
    ) else {
        return;
    };
    let mut findings = Vec::from_iter(agent.unreadable.of(key));
    findings.sort_unstable_by_key(|(_, offset)| -offset);
    for (nonce, offset) in findings {
        let log = agent.broker.remote.log(key).unwrap_or_default();
        if connection
            .bucket
            .is_lost(directory, &log, offset, nonce)
            .await
            != Ok(false)
        {
            break;
        }
        agent.unreadable.0.borrow_mut().remove(&format_nonce(nonce));
    }
}

pub(super) async fn recheck_all(agent: &Agent) {
    let keys: BTreeSet<_> = agent
        .unreadable
        .0
        .borrow()
        .values()
        .filter_map(Finding::key)
        .collect_tree();
    for key in keys {
        recheck(agent, key).await;
    }
}
