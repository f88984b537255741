//! Topics that come and go. What one client was told of a topic must be true for its next request, whichever node it asks,
//! and what an earlier topic of the same name held must never be read in a later one.
//!
//! - One client a name, one request at a time.
//! - If it stays open whether something was done, the client goes on with another name: a node may work on the request for
//!   half a minute more. After that the topic with the old name is deleted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use ottla::clock;
use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use tokio::time::sleep;

use super::client::CallError;
use super::outcome::Trouble;
use super::shared::Shared;
use super::topic::Place;
use super::worker::batch;
use crate::rng::Rng;

/// What a client does to its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// Writes, reads, trims, and sometimes deletes it.
    Use,
    /// Creates it and deletes it again: a controller that was deposed is soon wrong about it.
    Recreate,
    /// Writes one record some time, leaves the topic alone, and goes on with the next one. Nobody's next record makes up for
    /// what its leaders miss. Every other topic has a record from the start, so that its log is there.
    WriteSeldom,
}

/// Between two requests.
const PAUSE_MS: u64 = 150;
/// The last record comes after about so many pauses, and so does the next topic.
const PAUSES_BEFORE_WRITE: u64 = 60;
/// How many topics that are left alone a client keeps. If there are more, it deletes the oldest once it has read the record.
const KEPT_MAX: usize = 8;
/// A node passes a request on to the controller for 30 s, whether or not its client still waits.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(40);

/// A topic that is there, and its values.
#[derive(Debug)]
struct Life {
    id: Uuid,
    sent: BTreeSet<i64>,
    /// By their offsets, but for what was deleted since, or may have been.
    acknowledged: BTreeMap<i64, i64>,
}

/// A topic's only client.
#[derive(Debug)]
pub(super) struct Passing {
    shared: Rc<Shared>,
    rng: Rng,
    client: usize,
    habit: Habit,
    /// The topic's.
    name: String,
    /// Names that were given up, and when their topics are deleted.
    given_up: VecDeque<(Duration, String)>,
    /// Topics that are left alone.
    kept: VecDeque<(String, Life)>,
    renamed: usize,
    /// What the topic is created with.
    replication: i16,
    configs: Vec<(&'static str, &'static str)>,
    /// `None`: there is no such topic.
    life: Option<Life>,
    /// Whether there was one when nodes began to be avoided.
    was_there: Option<bool>,
    /// Something that was acknowledged and that the last whole read did not have.
    lacks: Option<String>,
}

/// What a request has shown.
enum Shown {
    Done,
    /// It was not done, and nothing is wrong.
    NotDone,
    /// It may be done later.
    Unclear,
}

impl Shown {
    fn by(trouble: &Trouble) -> Self {
        match trouble {
            Trouble::NoLeader | Trouble::Call(CallError::Connect(_)) => Self::NotDone,
            Trouble::Call(_) | Trouble::Refused(_) => Self::Unclear,
        }
    }
}

fn name(client: usize, number: usize) -> String {
    format!("passing-{client}.{number}")
}

impl Passing {
    pub(super) fn new(
        (shared, rng): (Rc<Shared>, Rng),
        (client, habit): (usize, Habit),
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

    /// Once all is mended: each topic is there with all that was acknowledged, or nowhere.
    pub(super) async fn finish(&mut self, until: Duration) {
        self.finish_one(until).await;
        while let Some((name, life)) = self.kept.pop_front() {
            self.name = name;
            self.life = Some(life);
            self.finish_one(until).await;
        }
    }

    /// Reads the current topic until it is right or the time is over, and at least once.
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
        let topic = (self.name.as_str(), 1, self.replication);
        match self.shared.create_on(node, topic, &self.configs).await {
            Ok(id) => {
                self.life = Some(Life {
                    id,
                    sent: BTreeSet::new(),
                    acknowledged: BTreeMap::new(),
                });
                Shown::Done
            }
            Err(Trouble::Refused(ErrorCode::TopicAlreadyExists)) => {
                let name = &self.name;
                self.shared.problem(format!(
                    "node {node} says that topic {name} is there, and it was deleted"
                ));
                Shown::Unclear
            }
            // Too few nodes are there.
            Err(Trouble::Refused(ErrorCode::InvalidReplicationFactor)) => Shown::NotDone,
            Err(trouble) => Shown::by(&trouble),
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
            Err(Trouble::Refused(ErrorCode::UnknownTopicOrPartition)) => {
                if self.life.take().is_some() {
                    let name = &self.name;
                    self.shared.problem(format!(
                        "node {node} says that there is no topic {name}, and it was created"
                    ));
                }
                Shown::Done
            }
            Err(trouble) => Shown::by(&trouble),
        }
    }

    fn take_another_name(&mut self) {
        let old = self.next_name();
        self.given_up
            .push_back((clock::uptime() + FORGOTTEN_AFTER, old));
    }

    /// Leaves a topic that has its record alone.
    fn keep(&mut self) {
        let life = self.life.take();
        let old = self.next_name();
        self.kept.extend(life.map(|life| (old, life)));
    }

    /// Reads the oldest topic that was left alone, if there are too many. One that lacks its record stays: it may be there later.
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
        let (name, life) = (std::mem::replace(&mut self.name, now.0), self.life.take());
        self.life = now.1;
        if is_whole {
            self.given_up.push_front((Duration::ZERO, name));
        } else {
            self.kept.extend(life.map(|life| (name, life)));
        }
    }

    /// The client's next topic has another name; returns the one before.
    fn next_name(&mut self) -> String {
        self.renamed += 1;
        self.life = None;
        self.was_there = None;
        std::mem::replace(&mut self.name, name(self.client, self.renamed))
    }

    /// Deletes the oldest topic that was given up, once nobody works on it.
    async fn delete_given_up(&mut self) {
        let now = clock::uptime();
        // A change that the controller can't make would keep it from answering anything.
        let Some(node) = self.shared.any_admin(false) else {
            return;
        };
        let Some((_, name)) = self.given_up.pop_front_if(|(at, _)| *at <= now) else {
            return;
        };
        let deleted = self.shared.delete_on(node, &name).await;
        if !matches!(
            deleted,
            Ok(()) | Err(Trouble::Refused(ErrorCode::UnknownTopicOrPartition))
        ) {
            self.given_up.push_back((now + FORGOTTEN_AFTER, name));
        }
    }

    /// Where the topic is; a node may not have heard of it yet, or know the one before.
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
        let sent = self.shared.append_to(&self.name, &place, (bytes, -1)).await;
        if let Some(life) = &mut self.life {
            life.sent.insert(value.0);
            if let Ok(offset) = sent {
                life.acknowledged.insert(offset, value.0);
            }
        }
        Shown::Done
    }

    /// Deletes some or all of what is there: a follower that lacks more than that has to begin anew.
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
        // What was deleted may be there again after a failover.
        life.acknowledged = life.acknowledged.split_off(&before);
        match self.shared.trim(&self.name, &place, before).await {
            // Names, not ids, say what is to be deleted: a late request would reach the next topic.
            Err(trouble @ Trouble::Call(_)) => Shown::by(&trouble),
            Ok(()) | Err(_) => Shown::Done,
        }
    }

    /// Nothing of another life may be there; at the end nothing may be missing.
    async fn read(&mut self, is_end: bool) -> Shown {
        let Some(place) = self.find().await else {
            return Shown::NotDone;
        };
        let read = self.shared.read_all(&self.name, &place).await.ok();
        let read = read.map(|found| found.into_values().collect::<BTreeSet<_>>());
        let (name, life) = (&self.name, self.life.as_ref());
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
            let (id, leader, epoch) = (life.id, place.leader, place.epoch);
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
                Err(Trouble::Refused(ErrorCode::UnknownTopicOrPartition))
            ) {
                return false;
            }
        }
        true
    }
}
