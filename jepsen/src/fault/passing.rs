//! Short-lived topics that clients create and delete.
//!
//! An answer about a topic must still hold for the client's next request, whichever node the client
//! asks. The records of an earlier topic must never be read from a later topic of the same name.
//!
//! - Each name has one client, which sends one request at a time.
//! - If the outcome of a request is unknown, the client continues with another name, because a node
//!   may work on the request for another 30 s. After that, the client deletes the topic with the
//!   old name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use ottla::clock;
use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use tokio::time::sleep;

use super::client::CallError;
use super::outcome::OperationError;
use super::shared::Shared;
use super::topic::{Place, TopicShape};
use super::worker::batch;
use crate::rng::Rng;

/// What a client does to its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// Writes, reads, trims, and sometimes deletes it.
    Use,
    /// Creates and deletes it repeatedly, so that a deposed controller's view of it is soon wrong.
    Recreate,
    /// Writes one record at some point, leaves the topic alone, and continues with the next topic.
    /// No later record can then hide something that its leaders missed. Every second topic also
    /// gets a record at the start, so that its log exists.
    WriteSeldom,
}

/// The longest pause between two requests. It is doubled for `Habit::Recreate`.
const PAUSE_MS: u64 = 150;
/// The average number of pauses before a topic's last record, and again before the next topic.
const PAUSES_BEFORE_WRITE: u64 = 60;
/// The number of finished topics that a client keeps. Beyond that, it deletes the oldest one once
/// it has read its record.
const KEPT_MAX: usize = 8;
/// A node passes a request on to the controller for 30 s, whether or not its client still waits.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(40);

/// One incarnation of a topic, and its values.
#[derive(Debug)]
struct Life {
    id: Uuid,
    sent: BTreeSet<i64>,
    /// The acknowledged values by offset, except those that have been or may have been deleted.
    acknowledged: BTreeMap<i64, i64>,
}

/// A topic's only client.
#[derive(Debug)]
pub(super) struct Passing {
    shared: Rc<Shared>,
    rng: Rng,
    client: usize,
    habit: Habit,
    /// The name of the current topic.
    name: String,
    /// Abandoned names, each with the time at which to delete its topic.
    given_up: VecDeque<(Duration, String)>,
    /// Topics that are left alone.
    kept: VecDeque<(String, Life)>,
    renamed: usize,
    /// The replication factor of new topics.
    replication: i16,
    configs: Vec<(&'static str, &'static str)>,
    /// `None` if the topic does not exist.
    life: Option<Life>,
    /// Whether the topic existed when clients began to avoid some nodes.
    was_there: Option<bool>,
    /// Describes an acknowledged value that the last complete read did not return.
    lacks: Option<String>,
}

/// The outcome of a request.
enum Shown {
    Done,
    /// The request had no effect, and nothing is wrong.
    NotDone,
    /// The request may still take effect.
    Unclear,
}

impl Shown {
    fn by(error: &OperationError) -> Self {
        match error {
            OperationError::NoLeader | OperationError::Call(CallError::Connect(_)) => Self::NotDone,
            OperationError::Call(_) | OperationError::Refused(_) => Self::Unclear,
        }
    }
}

fn name(client: usize, number: usize) -> String {
    format!("passing-{client}.{number}")
}

impl Passing {
    pub(super) fn new(
        shared: Rc<Shared>,
        rng: Rng,
        client: usize,
        habit: Habit,
        replication: i16,
        configs: Vec<(&'static str, &'static str)>,
    ) -> Self {
        Self {
            shared,
            rng,
            client,
            habit,
            name: name(client, 1),
            given_up: VecDeque::new(),
            kept: VecDeque::new(),
            renamed: 1,
            replication,
            configs,
            life: None,
            was_there: None,
            lacks: None,
        }
    }

    /// Works until the run is over.
    pub(super) async fn run(&mut self) {
        // Each new topic creates directories on every node, which keeps the disks busy.
        let pause_ms = PAUSE_MS * if self.habit == Habit::Recreate { 2 } else { 1 };
        while !self.shared.is_over() {
            let is_there = self.life.is_some();
            let was_there = self.was_there.unwrap_or(is_there);
            let are_some_avoided = !self.shared.avoided.borrow().is_empty();
            self.was_there = are_some_avoided.then_some(was_there);
            // Of the topics that are seldom written, every other one has a record from the start.
            let first_records = self.renamed % 2;
            let shown = match &self.life {
                None => self.create().await,
                Some(life) => match self.habit {
                    Habit::Recreate => self.delete().await,
                    Habit::Use => match self.rng.below(10) {
                        0 => self.delete().await,
                        1 => self.trim().await,
                        2..4 => self.read(false).await,
                        _ => self.write().await,
                    },
                    Habit::WriteSeldom if life.sent.len() < first_records => self.write().await,
                    Habit::WriteSeldom if self.rng.below(PAUSES_BEFORE_WRITE) > 0 => Shown::NotDone,
                    Habit::WriteSeldom if life.sent.len() <= first_records => self.write().await,
                    Habit::WriteSeldom => {
                        self.keep();
                        Shown::Done
                    }
                },
            };
            if matches!(shown, Shown::Unclear) {
                self.take_another_name();
            }
            self.retire().await;
            self.delete_given_up().await;
            sleep(Duration::from_millis(self.rng.below(pause_ms))).await;
        }
    }

    /// Checks, once all faults are healed, that each topic either has all its acknowledged records
    /// or exists on no node.
    pub(super) async fn finish(&mut self, until: Duration) {
        self.finish_one(until).await;
        while let Some((name, life)) = self.kept.pop_front() {
            self.name = name;
            self.life = Some(life);
            self.finish_one(until).await;
        }
    }

    /// Checks the current topic at least once, and retries until the check passes or the time is
    /// over.
    async fn finish_one(&mut self, until: Duration) {
        self.lacks = None;
        loop {
            let is_right = if self.life.is_some() {
                matches!(self.read(true).await, Shown::Done)
            } else {
                self.is_nowhere().await
            };
            if is_right {
                return;
            }
            if clock::uptime() >= until {
                break;
            }
            sleep(Duration::from_millis(PAUSE_MS)).await;
        }
        let name = &self.name;
        self.shared.problem(match (&self.life, &self.lacks) {
            (Some(_), Some(lacks)) => format!("topic {name} lacks {lacks}"),
            (Some(_), None) => format!("topic {name} can't be read after the faults"),
            (None, _) => format!("topic {name} was deleted, and a node still has it"),
        });
    }

    fn any_admin(&self) -> Option<i32> {
        let has_changed = |was_there| was_there != self.life.is_some();
        self.shared
            .any_admin(self.was_there.is_some_and(has_changed))
    }

    async fn create(&mut self) -> Shown {
        let Some(node) = self.any_admin() else {
            return Shown::NotDone;
        };
        let topic = TopicShape {
            name: self.name.as_str(),
            partitions: 1,
            replication: self.replication,
        };
        match self.shared.create_on(node, topic, &self.configs).await {
            Ok(id) => {
                self.life = Some(Life {
                    id,
                    sent: BTreeSet::new(),
                    acknowledged: BTreeMap::new(),
                });
                Shown::Done
            }
            Err(OperationError::Refused(ErrorCode::TopicAlreadyExists)) => {
                let name = &self.name;
                self.shared.problem(format!(
                    "node {node} says that topic {name} is there, and it was deleted"
                ));
                Shown::Unclear
            }
            // Too few nodes are available.
            Err(OperationError::Refused(ErrorCode::InvalidReplicationFactor)) => Shown::NotDone,
            Err(error) => Shown::by(&error),
        }
    }

    async fn delete(&mut self) -> Shown {
        let Some(node) = self.any_admin() else {
            return Shown::NotDone;
        };
        match self.shared.delete_on(node, &self.name).await {
            Ok(()) => {
                self.life = None;
                Shown::Done
            }
            Err(OperationError::Refused(ErrorCode::UnknownTopicOrPartition)) => {
                if self.life.take().is_some() {
                    let name = &self.name;
                    self.shared.problem(format!(
                        "node {node} says that there is no topic {name}, and it was created"
                    ));
                }
                Shown::Done
            }
            Err(error) => Shown::by(&error),
        }
    }

    fn take_another_name(&mut self) {
        let old = self.next_name();
        self.given_up
            .push_back((clock::uptime() + FORGOTTEN_AFTER, old));
    }

    /// Adds the current topic, which has its record, to the kept ones, and moves on to a new name.
    fn keep(&mut self) {
        let life = self.life.take();
        let old = self.next_name();
        self.kept.extend(life.map(|life| (old, life)));
    }

    /// If too many topics are kept, reads the oldest and schedules its deletion. A topic that lacks
    /// its record is kept, because the record may appear later.
    async fn retire(&mut self) {
        if self.kept.len() <= KEPT_MAX {
            return;
        }
        let Some((name, life)) = self.kept.pop_front() else {
            return;
        };
        let now = (
            std::mem::replace(&mut self.name, name),
            self.life.replace(life),
        );
        let is_whole = matches!(self.read(true).await, Shown::Done);
        let name = std::mem::replace(&mut self.name, now.0);
        let life = self.life.take();
        self.life = now.1;
        if is_whole {
            self.given_up.push_front((Duration::ZERO, name));
        } else {
            self.kept.extend(life.map(|life| (name, life)));
        }
    }

    /// Switches to a new topic name, and returns the previous one.
    fn next_name(&mut self) -> String {
        self.renamed += 1;
        self.life = None;
        self.was_there = None;
        std::mem::replace(&mut self.name, name(self.client, self.renamed))
    }

    /// Deletes the oldest abandoned topic, once no node can still be working on a request for it.
    async fn delete_given_up(&mut self) {
        let now = clock::uptime();
        // Skip the avoided nodes. A change that the controller cannot commit would keep it from
        // answering any other request.
        let Some(node) = self.shared.any_admin(false) else {
            return;
        };
        let Some((_, name)) = self.given_up.pop_front_if(|(at, _)| *at <= now) else {
            return;
        };
        let deleted = self.shared.delete_on(node, &name).await;
        if !matches!(
            deleted,
            Ok(()) | Err(OperationError::Refused(ErrorCode::UnknownTopicOrPartition))
        ) {
            self.given_up.push_back((now + FORGOTTEN_AFTER, name));
        }
    }

    /// Finds the topic's leader. Returns `None` if the node does not know the topic yet, or still
    /// knows its previous incarnation.
    async fn find(&mut self) -> Option<Place> {
        let node = self.shared.any_node();
        let place = self.shared.find_on(node, &self.name).await.ok()?;
        let life = self.life.as_ref()?;
        (place.id == life.id).then_some(place)
    }

    async fn write(&mut self) -> Shown {
        let Some(place) = self.find().await else {
            return Shown::NotDone;
        };
        let value = self.shared.next_value();
        let Ok(bytes) = batch(&[value], None) else {
            return Shown::NotDone;
        };
        let sent = self.shared.append_to(&self.name, &place, bytes, -1).await;
        if let Some(life) = &mut self.life {
            life.sent.insert(value.0);
            if let Ok(offset) = sent {
                life.acknowledged.insert(offset, value.0);
            }
        }
        Shown::Done
    }

    /// Deletes some or all of the records. A follower that is behind the new log start has to
    /// restart its log there.
    async fn trim(&mut self) -> Shown {
        let Some(place) = self.find().await else {
            return Shown::NotDone;
        };
        let Some(life) = &mut self.life else {
            return Shown::NotDone;
        };
        let mut offsets = life.acknowledged.keys().copied();
        let end = offsets.clone().next_back().map(|last| last + 1);
        let dropped = self.rng.index(life.acknowledged.len() + 1);
        let Some(before) = offsets.nth(dropped).or(end) else {
            return Shown::NotDone;
        };
        // Deleted records may reappear after a failover.
        life.acknowledged = life.acknowledged.split_off(&before);
        match self.shared.trim(&self.name, &place, before).await {
            // The request names the topic instead of giving its id, so a late request could reach
            // the next topic of this name.
            Err(error @ OperationError::Call(_)) => Shown::by(&error),
            Ok(()) | Err(_) => Shown::Done,
        }
    }

    /// Reads the topic, which must have no value of an earlier incarnation. With `is_end`, no
    /// acknowledged value may be missing either.
    async fn read(&mut self, is_end: bool) -> Shown {
        let Some(place) = self.find().await else {
            return Shown::NotDone;
        };
        let read = self.shared.read_all(&self.name, &place).await.ok();
        let read = read.map(|found| found.into_values().collect::<BTreeSet<_>>());
        let name = &self.name;
        let life = self.life.as_ref();
        let Some((life, found)) = life.zip(read) else {
            return Shown::NotDone;
        };
        if let Some(value) = found.difference(&life.sent).next() {
            self.shared.problem(format!(
                "topic {name} holds {value}, which was sent to an earlier topic of that name"
            ));
        }
        let mut acknowledged = life.acknowledged.iter();
        let missing = acknowledged.find(|(_, value)| !found.contains(value));
        self.lacks = missing.map(|(offset, value)| {
            let id = life.id;
            let leader = place.leader;
            let epoch = place.epoch;
            format!(
                "value {value}, acknowledged at offset {offset}; node {leader} leads {id} in epoch {epoch}"
            )
        });
        if self.lacks.is_none() || !is_end {
            Shown::Done
        } else {
            Shown::NotDone
        }
    }

    async fn is_nowhere(&self) -> bool {
        let members = self.shared.members.borrow().clone();
        for node in members {
            let found = self.shared.find_on(node, &self.name).await;
            if !matches!(
                found,
                Err(OperationError::Refused(ErrorCode::UnknownTopicOrPartition))
            ) {
                return false;
            }
        }
        true
    }
}
