//! The controller on the quorum's leader. It runs the real decisions and sessions, with one group
//! of commands in flight.

use std::collections::VecDeque;
use std::time::Duration;

use ottla::controller::decide::Draw;
use ottla::controller::driver::group::{Decided, Group, queue_up};
use ottla::controller::survey::Clocks;
use ottla::controller::{Command, Inquiry, Sessions, Settings};
use ottla::metadata::record::Record;
use ottla::metadata::{BrokerEpoch, BrokerId, MetadataImage};
use ottla_storage::time::MonoMillis;

use super::call::{Asked, BrokerState, ChangeBroker};

/// The controller of one term.
pub(super) struct Controller {
    pub(super) term: u64,
    /// Whether the controller has passed the barrier at the start of its term.
    pub(super) is_active: bool,
    pub(super) sessions: Sessions,
    pub(super) waiting: VecDeque<Asked>,
    pub(super) in_flight: Option<InFlight>,
    pub(super) balance_at: MonoMillis,
    pub(super) clocks: Clocks,
    /// The controller's own unclean recovery, and the latest one that an operator asked for.
    pub(super) inquiries: [Inquiry; 2],
}

/// A group that was proposed, or whose answers wait for a barrier.
pub(super) struct InFlight {
    pub(super) number: u64,
    pub(super) calls: Vec<Asked>,
    pub(super) decisions: Vec<Decided>,
    /// The number of committed entries that were missing from the image on which the group was
    /// decided.
    pub(super) behind: usize,
}

/// What a group waits for before its commands are answered.
pub(super) enum Next {
    Barrier,
    Propose(Vec<Record>),
    /// Answer without waiting. No controller should ever do this, because it would not notice that
    /// it has been replaced.
    Answer,
}

impl Controller {
    pub(super) fn new(term: u64, settings: &Settings) -> Self {
        Self {
            term,
            is_active: false,
            sessions: Sessions::with_settings(settings),
            waiting: VecDeque::new(),
            in_flight: None,
            balance_at: MonoMillis::ZERO,
            clocks: Clocks::default(),
            inquiries: [Inquiry::default(), Inquiry::chosen([].into())],
        }
    }

    /// Queues a command. A command that shows its sender to be alive also renews that broker's
    /// session.
    pub(super) fn take(&mut self, now: MonoMillis, asked: Asked) {
        self.sessions.hear(now, &asked.command);
        queue_up(&mut self.waiting, asked);
    }

    /// Fences a broker whose session has expired, if there is one.
    pub(super) fn expire(&mut self, now: MonoMillis, image: &MetadataImage) {
        if let Some((broker, epoch)) = self.sessions.take_expired(now, image) {
            self.fence(broker, epoch);
        }
    }

    /// Handles a correct report that a broker's process has died.
    pub(super) fn is_gone(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) {
        if self.sessions.suspect(now, image, broker, epoch).is_some() {
            self.sessions.fenced_by_probe(now, broker, epoch);
            self.fence(broker, epoch);
        }
    }

    fn fence(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        let to = BrokerState::Fenced;
        let change = ChangeBroker { broker, epoch, to };
        self.waiting
            .push_front(Asked::by_nobody(Command::ChangeBroker(change)));
    }

    /// Periodically queues a command that returns leaderships to the preferred replicas.
    pub(super) fn balance(&mut self, now: MonoMillis, interval: Duration) {
        if self.balance_at <= now {
            self.balance_at = now.saturating_add(interval);
            self.waiting
                .push_back(Asked::by_nobody(Command::BalanceLeaders));
        }
    }

    /// Ends the session of each broker for which a new process is registering. The old process used
    /// the same disk, so it is dead, and a probe would confirm that.
    fn end_rivals(&mut self, now: MonoMillis, image: &MetadataImage) {
        let mut rivals = Vec::new();
        for asked in &self.waiting {
            if let Command::RegisterBroker(command) = &asked.command
                && let Some(rival) = self.sessions.rival(now, image, command)
            {
                rivals.push((rival.id, rival.epoch));
            }
        }
        for (broker, epoch) in rivals {
            self.sessions.end(broker, epoch);
        }
    }

    /// Decides as many waiting commands as fit in one group. The image lacks `behind` committed
    /// entries.
    pub(super) fn decide(
        &mut self,
        now: MonoMillis,
        settings: &Settings,
        image: &MetadataImage,
        behind: usize,
        number: u64,
        seed: u128,
    ) -> Option<Next> {
        self.end_rivals(now, image);
        if self.waiting.is_empty() || self.in_flight.is_some() {
            return None;
        }
        let mut draw = Draw::new(seed);
        let mut group = Group::new(settings, image, &mut draw, &self.sessions);
        let commands = self.waiting.iter();
        let count = commands.take_while(|next| group.add(&next.command)).count();
        let decided = group.decided();
        self.sessions.await_last_leaders(now, &decided);
        let next = if decided.needs_barrier() {
            Next::Barrier
        } else if decided.records.is_empty() {
            Next::Answer
        } else {
            Next::Propose(decided.records)
        };
        self.in_flight = Some(InFlight {
            number,
            calls: self.waiting.drain(..count).collect(),
            decisions: decided.decisions,
            behind,
        });
        Some(next)
    }

    /// Requeues the commands of a rejected group, so that they are decided again.
    pub(super) fn put_back(&mut self, calls: Vec<Asked>) {
        for each in calls.into_iter().rev() {
            self.waiting.push_front(each);
        }
    }
}
