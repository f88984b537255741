//! Commands that wait for their turn, and a group of them under decision: pure, the driver around it waits and proposes.

use std::collections::{BTreeSet, VecDeque};

use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage};

use crate::decide::recovery;
use crate::decide::{Draw, Settings, decide};
use crate::driver::GROUP_SIZE_MAX;
use crate::driver::consequences::Consequences;
use crate::driver::entries::estimated_size;
use crate::handle::ControllerError;
use crate::{Command, Outcome, Sessions};

/// Puts a command where its turn is: an urgent one goes before the bulk ones that wait.
pub fn queue_up<T: AsRef<Command>>(waiting: &mut VecDeque<T>, next: T) {
    let is_urgent = next.as_ref().is_urgent();
    let before = waiting
        .iter()
        .position(|other| is_urgent && !other.as_ref().is_urgent());
    waiting.insert(before.unwrap_or(waiting.len()), next);
}

/// What was decided about one command.
#[derive(Debug)]
pub enum Decided {
    /// Its answer, once the group's facts are applied.
    Last(Result<Outcome, ControllerError>),
    /// Its first facts: it is decided again once they are applied.
    Step,
}

/// A group that takes no more commands.
#[derive(Debug)]
pub struct DecidedGroup {
    /// The facts of all commands.
    pub records: Vec<Record>,
    /// One per command, in order.
    pub decisions: Vec<Decided>,
    /// What each command changes for partitions and brokers, for the log and the counters; in the same order.
    pub(super) consequences: Vec<Consequences>,
}

impl DecidedGroup {
    /// Whether a majority has to confirm first that this node still leads. Answers without facts rest on
    /// the image alone, and another controller may have changed it since.
    pub fn needs_barrier(&self) -> bool {
        self.records.is_empty()
    }
}

/// A group that grows.
#[derive(Debug)]
pub struct Group<'a> {
    settings: &'a Settings,
    draw: &'a mut Draw,
    sessions: &'a Sessions,
    /// The applied image plus the facts so far.
    so_far: MetadataImage,
    /// Of the applied image.
    feature_level: u16,
    records: Vec<Record>,
    decisions: Vec<Decided>,
    consequences: Vec<Consequences>,
    size: usize,
    registered: BTreeSet<BrokerId>,
}

impl<'a> Group<'a> {
    /// An empty one over the applied image.
    pub fn new(
        settings: &'a Settings,
        image: &MetadataImage,
        draw: &'a mut Draw,
        sessions: &'a Sessions,
    ) -> Self {
        Self {
            settings,
            draw,
            sessions,
            so_far: image.clone(),
            feature_level: image.feature_level(),
            records: Vec::new(),
            decisions: Vec::new(),
            consequences: Vec::new(),
            size: 0,
            registered: BTreeSet::new(),
        }
    }

    /// Decides one more command, or says that it belongs to the next group.
    pub fn add(&mut self, command: &Command) -> bool {
        if matches!(self.decisions.last(), Some(Decided::Step)) {
            return false;
        }
        // The entry has the form of the level before it.
        if self.so_far.feature_level() != self.feature_level {
            return false;
        }
        // Two registrations of one broker in a group would have one "registered at" between them.
        if let Command::RegisterBroker(register) = command
            && !self.registered.insert(register.broker)
        {
            return false;
        }
        let decision = decide(
            self.settings,
            &self.so_far,
            command,
            self.draw,
            self.sessions,
        );
        let size = decision.records.iter().map(estimated_size).sum::<usize>();
        if !self.decisions.is_empty() && self.size.saturating_add(size) > GROUP_SIZE_MAX {
            return false;
        }
        let mut next = self.so_far.clone();
        if let Err(rejection) = next.apply_records(&decision.records) {
            tracing::error!(%rejection, ?command, "a decision does not apply to the metadata, so \
                the controller rejected the command: please report this as a bug");
            self.decisions
                .push(Decided::Last(Err(ControllerError::Internal)));
            self.consequences.push(Consequences::default());
            return true;
        }
        let lossless = recovery::lossless(self.settings, &self.so_far, command);
        let mut consequences = Consequences::of(&self.so_far, &next, &decision.records, &lossless);
        consequences.note_restored(&self.so_far, &next, command);
        self.consequences.push(consequences);
        self.so_far = next;
        self.size += size;
        self.records.extend(decision.records);
        self.decisions.push(if decision.is_last {
            Decided::Last(Ok(decision.outcome))
        } else {
            Decided::Step
        });
        true
    }

    /// Closes it.
    pub fn decided(self) -> DecidedGroup {
        DecidedGroup {
            records: self.records,
            decisions: self.decisions,
            consequences: self.consequences,
        }
    }
}
