//! Remembers the chunks that a reader has found damaged or missing. A sweep does not read chunks, so only another reader would
//! find the damage again. A finding ends when its chunk can be read, or when its offsets are deleted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla_remote::Result;
use ottla_remote::manifest::Span;
use ottla_remote::name::{Directory, Kind};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Agent, REPORT_EVERY};
use crate::clock;
use crate::findings::FindingsFile;
use crate::metadata::{PartitionIndex, TopicId};
use crate::replica::ReplicaKey;
use crate::telemetry::problems::{Code, Problem};

const FILE: &str = "unreadable-objects.json";
const FINDINGS_MAX: usize = 100;
/// The pause after a chunk was downloaded again and is still unreadable.
const RECHECK_EVERY: Duration = Duration::from_mins(1);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Finding {
    topic: [u8; 16],
    partition: i32,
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

fn nonce(chunk: &Span) -> String {
    format!("{:016x}", chunk.object.nonce)
}

impl Unreadable {
    pub(super) fn add(&self, key: ReplicaKey, chunk: &Span, message: String) {
        let mut all = self.0.borrow_mut();
        if all.len() < FINDINGS_MAX && !all.contains_key(&nonce(chunk)) {
            tracing::error!(problem = message, "an object in the store cannot be read");
            let finding = Finding {
                topic: key.topic.to_bytes(),
                partition: key.partition.get(),
                last_offset: chunk.extent.end - 1,
                since_ms: clock::wall().as_millis(),
                message,
            };
            all.insert(nonce(chunk), finding);
        }
    }

    pub(super) fn remove(&self, chunk: &Span) {
        self.0.borrow_mut().remove(&nonce(chunk));
    }

    pub(super) fn problems(&self, agent: &Agent) -> Vec<Problem> {
        let mut all = self.0.borrow_mut();
        all.retain(|_, it| it.is_retained(agent));
        let problems = all.values().map(|it| {
            let cure = format!(
"put an intact copy of the object back; otherwise save the partition's earlier records, delete them together with the lost ones by running `ottla topic trim TOPIC -p {} --to-offset {}`, and run `ottla backup now`",
it.partition, it.last_offset + 1);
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
        let recheck = async {
            loop {
                for (nonce, finding) in current() {
                    if read(&agent, &finding).await.is_ok() {
                        agent.unreadable.0.borrow_mut().remove(&nonce);
                    } else {
                        sleep(RECHECK_EVERY).await;
                    }
                }
                sleep(REPORT_EVERY).await;
            }
        };
        tokio::join!(save, recheck);
    }
}

async fn read(agent: &Agent, finding: &Finding) -> Result<()> {
    let Some(key) = finding.key() else {
        return Ok(());
    };
    let (connection, log) = (
        agent.connection()?,
        agent.broker.remote.log(key).unwrap_or_default(),
    );
    let (bucket, directory) = (
        &connection.bucket,
        Directory::Tier(key.topic, key.partition),
    );
    for chunk in bucket
        .chunks(directory, &log, (finding.last_offset, i64::MIN), 1)
        .await?
    {
        bucket.get(directory, Kind::Chunk, &chunk.object).await?;
    }
    Ok(())
}
