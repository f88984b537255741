//! Orders the waiting commands, and batches them into *groups* that are committed together. To
//! *decide* a command is to compute its metadata records and its answer. This module is pure, and
//! leaves waiting and proposing to the driver.

use std::collections::{BTreeSet, VecDeque};

use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage};

use crate::decide::recovery;
use crate::decide::{Draw, Settings, decide};
use crate::driver::GROUP_SIZE_MAX;
use crate::driver::consequences::CommandEffects;
use crate::driver::entries::estimated_size;
use crate::handle::ControllerError;
use crate::sessions::last_leaders::Absence;
use crate::{Command, Outcome, Sessions};

/// Queues a command. An urgent command is placed ahead of all non-urgent ones.
pub fn queue_up<T: AsRef<Command>>(waiting: &mut VecDeque<T>, next: T) {
    let is_urgent = next.as_ref().is_urgent();
    let before = waiting
        .iter()
        .position(|other| is_urgent && !other.as_ref().is_urgent());
    waiting.insert(before.unwrap_or(waiting.len()), next);
}

/// The result of computing one command's metadata records. The command is part of a *group* of
/// commands that are committed together.
#[derive(Debug)]
pub enum Decided {
    /// The command is complete. The controller sends this answer once the records of the whole
    /// group of commands have been applied.
    Last(Result<Outcome, ControllerError>),
    /// The command has further steps. The next one is decided after the records of this group of
    /// commands have been applied.
    Step,
}

/// The records and results of a group of commands, ready to be committed.
#[derive(Debug)]
pub struct DecidedGroup {
    /// The records of all commands.
    pub records: Vec<Record>,
    /// One result for each command, in order.
    pub decisions: Vec<Decided>,
    /// The effects of each command, in order, for logging and metrics.
    pub(super) effects: Vec<CommandEffects>,
    /// The last leaders that leave their ISRs, and for which their partitions wait.
    pub(crate) absences: Vec<Absence>,
}

impl DecidedGroup {
    /// Whether the driver must separately confirm that it still leads the quorum before it answers
    /// these commands. A successful commit proves leadership, so this is needed only if there are
    /// no records to commit. Without the confirmation, a deposed controller could answer from stale
    /// metadata.
    pub fn needs_barrier(&self) -> bool {
        self.records.is_empty()
    }
}

/// Collects commands whose records will be committed together.
#[derive(Debug)]
pub struct Group<'a> {
    settings: &'a Settings,
    draw: &'a mut Draw,
    sessions: &'a Sessions,
    /// The applied image plus the records of the commands that are already in this group.
    pending_image: MetadataImage,
    /// The feature level of the applied metadata image, that is, without the records of the
    /// commands in this group.
    feature_level: u16,
    records: Vec<Record>,
    decisions: Vec<Decided>,
    effects: Vec<CommandEffects>,
    absences: Vec<Absence>,
    size: usize,
    registered: BTreeSet<BrokerId>,
}

impl<'a> Group<'a> {
    /// Starts an empty group of commands, whose records will be committed together. `image` is the
    /// metadata applied so far.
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
            pending_image: image.clone(),
            feature_level: image.feature_level(),
            records: Vec::new(),
            decisions: Vec::new(),
            effects: Vec::new(),
            absences: Vec::new(),
            size: 0,
            registered: BTreeSet::new(),
        }
    }

    /// Computes the records and the result of `command`, and adds them to this group of commands,
    /// which are committed together. Returns false if the command must wait for the next group.
    pub fn add(&mut self, command: &Command) -> bool {
        if matches!(self.decisions.last(), Some(Decided::Step)) {
            return false;
        }
        // The next command must see the waits for last leaders that the previous one has started.
        if !self.absences.is_empty() {
            return false;
        }
        // Accept no more commands once one has changed the feature level. All records of this group
        // of commands are encoded in the format of the level before that change.
        if self.pending_image.feature_level() != self.feature_level {
            return false;
        }
        // If this group of commands already registers the broker, defer its second registration to
        // the next group. Otherwise the two registrations would have the same `registered_at`,
        // because a group produces only one image version.
        if let Command::RegisterBroker(register) = command
            && !self.registered.insert(register.broker)
        {
            return false;
        }
        let decision = decide(
            self.settings,
            &self.pending_image,
            command,
            self.draw,
            self.sessions,
        );
        let size = decision.records.iter().map(estimated_size).sum::<usize>();
        if !self.decisions.is_empty() && self.size.saturating_add(size) > GROUP_SIZE_MAX {
            return false;
        }
        let mut next = self.pending_image.clone();
        if let Err(rejection) = next.apply_records(&decision.records) {
            tracing::error!(%rejection, ?command, "a decision does not apply to the metadata, so \
                the controller rejected the command: please report this as a bug");
            self.decisions
                .push(Decided::Last(Err(ControllerError::Internal)));
            self.effects.push(CommandEffects::default());
            return true;
        }
        let lossless = recovery::partitions_with_lossless_election(
            self.settings,
            &self.pending_image,
            command,
        );
        let mut effects =
            CommandEffects::from_records(&self.pending_image, &next, &decision.records, &lossless);
        effects.detect_restart_from_older_data(&self.pending_image, &next, command);
        self.effects.push(effects);
        self.absences = Absence::begun_by(&decision, &self.pending_image, &next);
        self.pending_image = next;
        self.size += size;
        self.records.extend(decision.records);
        self.decisions.push(if decision.is_last {
            Decided::Last(Ok(decision.outcome))
        } else {
            Decided::Step
        });
        true
    }

    /// Ends this group of commands, and returns their records and results.
    pub fn decided(self) -> DecidedGroup {
        DecidedGroup {
            records: self.records,
            decisions: self.decisions,
            effects: self.effects,
            absences: self.absences,
        }
    }
}
