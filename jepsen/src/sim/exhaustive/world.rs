//! One state of the cluster, and what each event makes of it.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use ottla::broker::control::alter_partition;
use ottla::broker::control::controller_service::{altering, partition_data};
use ottla::broker::handler::records::fetch::Follower;
use ottla::controller::command::{AssignReplicas, ElectReplica};
use ottla::controller::{
    ACTIVE_BROKER_REPORT_TIMEOUT, Command, OFFLINE_BROKER_REPORT_TIMEOUT, Outcome,
};
use ottla::metadata::{MetadataImage, PartitionImage, PartitionIndex};
use ottla::replica::core::effect::{self, Acks, FollowerFetch, LeaderState};
use ottla::replica::core::follower::has_diverged;
use ottla::replica::core::partition::{EpochState, RoleState};
use ottla_storage::Offset;

use super::controller::Term;
use super::disk::Records;
use super::event::{Event, Local};
use super::fingerprint::Fingerprint;
use super::node::{Hang, Mount, Node, Stage};
use super::setup::{BROKER_COUNT, Setup, TOPIC_NAME};
use crate::decisions;
use crate::sim::node::position;

#[derive(Clone)]
pub(super) struct World<'a> {
    pub(super) setup: &'a Setup,
    /// The committed metadata.
    pub(super) image: Arc<MetadataImage>,
    pub(super) controller: Option<Term>,
    nodes: [Node; BROKER_COUNT],
    pub(super) ledger: Ledger,
}

/// What the verdict must know of a history.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Ledger {
    /// The records that were written with `acks=all`, and with `acks=1`.
    pub(super) to_all: Records,
    pub(super) to_leader: Records,
    /// Whether a broker was killed, a disk was replaced or left out, or a timer has ended.
    pub(super) may_lose_acks_one: bool,
    /// The brokers that have run without their first disk, with a bit for each.
    pub(super) without_disk: u8,
    pub(super) long_waits: u8,
    pub(super) has_operator_elected: bool,
}

/// The partition, which is the only one in every image.
pub(super) fn partition_in(image: &MetadataImage) -> &PartitionImage {
    let topic = image.topics().iter().next();
    match topic.and_then(|topic| topic.partition(PartitionIndex::ZERO)) {
        Some(partition) => partition,
        None => unreachable!("no event deletes the topic"),
    }
}

pub(super) fn hash_image(image: &MetadataImage, state: &mut impl Hasher) {
    partition_in(image).hash(state);
    for it in image.brokers().iter() {
        (
            it.epoch,
            &it.directories,
            it.is_fenced,
            it.in_controlled_shutdown,
        )
            .hash(state);
    }
}

impl<'a> World<'a> {
    /// A healthy cluster whose partition has one committed record.
    pub(super) fn new(setup: &'a Setup) -> Self {
        let image = Arc::new(setup.image.clone());
        let mut world = Self {
            setup,
            controller: Some(Term::begin(setup, &image)),
            image,
            nodes: std::array::from_fn(|position| Node::new(position, setup.shape.layout)),
            ledger: Ledger::default(),
        };
        for node in &mut world.nodes {
            node.start(setup, Mount::With, &world.image);
            node.follow(setup, &world.image, false);
        }
        world.pass(Duration::ZERO);
        world.apply(Event::At(0, Local::Write(Acks::All)));
        for follower in [1, 2, 1] {
            world.apply(Event::At(follower, Local::Fetch));
        }
        world
    }

    /// The brokers that have a replica. The others only keep their sessions.
    pub(super) fn holders(&self) -> &[Node] {
        self.nodes
            .get(..self.setup.shape.replicas)
            .unwrap_or_default()
    }

    pub(super) fn partition(&self) -> &PartitionImage {
        partition_in(&self.image)
    }

    pub(super) fn acknowledged(&self) -> Records {
        self.nodes
            .iter()
            .fold(0, |all, node| all | node.acknowledged)
    }

    /// The running leader that would answer a fetch of `follower`.
    pub(super) fn leader_of(&self, follower: &Node) -> Option<(&Node, EpochState)> {
        let RoleState::Follows { following, .. } = follower.role()? else {
            return None;
        };
        let leader = self.nodes.get(position(following.leader?))?;
        match leader.role()? {
            RoleState::Leads(state) if state.leader_epoch == following.leader_epoch => {
                Some((leader, state))
            }
            _ => None,
        }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let mut state = Fingerprint::new();
        hash_image(&self.image, &mut state);
        (self.holders(), self.ledger, self.acknowledged()).hash(&mut state);
        if let Some(controller) = &self.controller {
            controller.hash(self.setup, &mut state);
        }
        state.finish()
    }

    pub(super) fn after(&self, event: Event) -> Self {
        let mut next = self.clone();
        next.apply(event);
        next
    }

    pub(super) fn apply(&mut self, event: Event) {
        let setup = self.setup;
        let before = self.image.clone();
        self.ledger.may_lose_acks_one |= self.excuses_acks_one(event);
        match event {
            Event::At(position, event) => _ = self.apply_at(position.into(), event),
            Event::ControllerIsLost => self.controller = None,
            Event::NewController => self.controller = Some(Term::begin(setup, &self.image)),
            Event::Expiry => {
                if let Some(term) = &mut self.controller {
                    term.decide(setup, &mut self.image, |it, now, image| {
                        it.expire(now, image);
                    });
                }
            }
            Event::SessionPasses => self.pass(setup.controller.session_timeout),
            Event::FailureTimeoutPasses => self.pass(setup.controller.directory_failure_timeout),
            Event::GraceEnds => self.let_inquiry_wait(OFFLINE_BROKER_REPORT_TIMEOUT),
            Event::PatienceEnds => self.let_inquiry_wait(ACTIVE_BROKER_REPORT_TIMEOUT),
            Event::LongWait => {
                self.ledger.long_waits += 1;
                self.pass(setup.controller.directory_failure_timeout);
                self.let_inquiry_wait(ACTIVE_BROKER_REPORT_TIMEOUT);
            }
            Event::OperatorElects => {
                self.ledger.has_operator_elected = true;
                self.submit(Command::ElectReplica(ElectReplica {
                    topic: TOPIC_NAME.to_owned(),
                    partition: 0,
                    replica: 1,
                    leader_epoch: None,
                }));
            }
        }
        if let Some(term) = &mut self.controller {
            term.recover(setup, &mut self.image);
        }
        if !Arc::ptr_eq(&before, &self.image) {
            self.publish();
        }
    }

    fn excuses_acks_one(&self, event: Event) -> bool {
        match event {
            Event::At(at, Local::ExitUnheard) => {
                // The timer of the shutdown matters only to a leader whose followers keep running.
                let is_left_behind = |node: &Node| {
                    let leader = self.leader_of(node).map(|(leader, _)| leader.id);
                    self.partition().isr.contains(&node.id)
                        && leader.map(position) == Some(at.into())
                };
                self.holders().iter().any(is_left_behind)
            }
            Event::At(_, event) => matches!(
                event,
                Local::Kill
                    | Local::Start(Mount::Without)
                    | Local::StartWithNewDisk
                    | Local::LagTimerEnds
                    | Local::FollowerWaitEnds
                    | Local::HandoverWaitEnds
                    | Local::DirectoryFails
            ),
            Event::SessionPasses
            | Event::FailureTimeoutPasses
            | Event::GraceEnds
            | Event::PatienceEnds => true,
            Event::ControllerIsLost
            | Event::NewController
            | Event::Expiry
            | Event::LongWait
            | Event::OperatorElects => false,
        }
    }

    fn publish(&mut self) {
        for node in &mut self.nodes {
            node.follow(self.setup, &self.image, false);
        }
    }

    fn submit(&mut self, command: Command) -> Option<Outcome> {
        self.controller
            .as_mut()?
            .submit(self.setup, &mut self.image, command)
    }

    /// Lets the controller's time pass. The running brokers renew their sessions.
    fn pass(&mut self, time: Duration) {
        let Some(term) = &mut self.controller else {
            return;
        };
        term.now = term.now.saturating_add(time);
        for node in &mut self.nodes {
            if let Some(heartbeat) = node.heartbeat() {
                term.sessions.hear(term.now, &Command::Heartbeat(heartbeat));
            }
            if let Some(process) = node.process.as_mut().filter(|it| it.hang == Hang::None) {
                process.is_giving_way = false;
                node.handle(self.setup, effect::Event::GiveWay(false));
            }
        }
    }

    fn let_inquiry_wait(&mut self, time: Duration) {
        if let Some(term) = &mut self.controller {
            term.let_inquiry_wait(time);
        }
    }

    /// Returns `None` if the event cannot happen.
    fn apply_at(&mut self, at: usize, event: Local) -> Option<()> {
        let setup = self.setup;
        let node = self.nodes.get_mut(at)?;
        match event {
            Local::Write(acks) => {
                let record = (self.ledger.to_all | self.ledger.to_leader) + 1;
                node.write(setup, record, acks);
                let appended = node.log().contents() & record;
                match acks {
                    Acks::All => self.ledger.to_all |= appended,
                    Acks::Leader | Acks::None => self.ledger.to_leader |= appended,
                }
            }
            Local::Stop => {
                node.process.as_mut()?.stage = Stage::Stopping;
                self.send_heartbeat(at)?;
            }
            Local::HandoverWaitEnds => {
                node.process.as_mut()?.stage = Stage::Abandoning;
                self.send_heartbeat(at)?;
            }
            Local::Kill => node.kill(),
            Local::ExitUnheard => node.exit_cleanly(),
            Local::Hang => {
                let is_only_disk = node.mounted(node.process.as_ref()?.mount).count() == 1;
                let process = node.process.as_mut()?;
                process.frozen_image = is_only_disk.then(|| self.image.clone());
                process.is_giving_way = true;
                process.hang = Hang::Waiting;
                node.handle(setup, effect::Event::GiveWay(true));
            }
            Local::FollowerWaitEnds => node.process.as_mut()?.hang = Hang::Reported,
            Local::HangEnds => {
                let process = node.process.as_mut()?;
                process.hang = Hang::None;
                process.frozen_image = None;
                node.follow(setup, &self.image, false);
            }
            Local::DirectoryFails => {
                let process = node.process.as_mut()?;
                process.hang = Hang::None;
                process.has_failed_disk = true;
                node.handle(setup, effect::Event::Offline);
            }
            Local::Start(mount) => {
                self.ledger.without_disk |= u8::from(mount == Mount::Without) << at;
                self.start(at, mount)?;
            }
            Local::StartWithNewDisk => {
                node.own = node.own.successor();
                self.ledger.without_disk |= 1 << at;
                self.start(at, Mount::With)?;
            }
            Local::Fetch => self.fetch(at)?,
            Local::Heartbeat => self.send_heartbeat(at)?,
            Local::IsrProposal => self.send_proposal(at)?,
            Local::DirectoryReport => self.send_directory_report(at)?,
            Local::Open => node.follow(setup, &self.image, true),
            Local::LogReport => {
                node.follow(setup, &self.image, true);
                self.controller.as_mut()?.hear(setup, node.log_report()?);
            }
            Local::Probe => {
                let id = node.id;
                let epoch = self.image.brokers().find(id)?.epoch;
                let term = self.controller.as_mut()?;
                term.decide(setup, &mut self.image, |it, now, image| {
                    it.is_gone(now, image, id, epoch);
                });
            }
            Local::LagTimerEnds => node.check_lag(setup),
        }
        Some(())
    }

    fn start(&mut self, at: usize, mount: Mount) -> Option<()> {
        let registration = self.nodes.get(at)?.registration(mount, &self.image);
        let outcome = self.submit(Command::RegisterBroker(registration));
        assert!(
            matches!(outcome, Some(Outcome::RegisterBroker(Ok(_)))),
            "{outcome:?}"
        );
        self.nodes
            .get_mut(at)?
            .start(self.setup, mount, &self.image);
        Some(())
    }

    fn send_directory_report(&mut self, at: usize) -> Option<()> {
        let node = self.nodes.get(at)?;
        let directory = node.directory_to_report(&self.image)?;
        let report = AssignReplicas {
            broker: node.id,
            epoch: node.process.as_ref()?.epoch,
            directories: vec![(directory, vec![(self.setup.key.0, vec![0])])],
        };
        self.submit(Command::AssignReplicas(report)).map(drop)
    }

    fn send_heartbeat(&mut self, at: usize) -> Option<()> {
        let process = self.nodes.get_mut(at)?.process.as_mut()?;
        if self.controller.is_some() && !std::mem::replace(&mut process.is_ready, true) {
            self.send_directory_report(at);
        }
        let heartbeat = self.nodes.get(at)?.heartbeat()?;
        if let Outcome::Heartbeat(Ok(answer)) = self.submit(Command::Heartbeat(heartbeat))?
            && answer.should_shut_down
        {
            self.nodes.get_mut(at)?.exit_cleanly();
        }
        Some(())
    }

    /// The broker passes the answer on only once it has the controller's metadata.
    fn send_proposal(&mut self, at: usize) -> Option<()> {
        let node = self.nodes.get_mut(at)?;
        let process = node.process.as_mut()?;
        let sender = (node.id, process.epoch);
        let is_frozen = process.frozen_image.is_some();
        let proposal = process.proposal.take()?;
        let partition_epoch = proposal.partition_epoch;
        let request = alter_partition::request(sender.0, sender.1, &[proposal]);
        let outcome = self.submit(Command::AlterPartition(altering(sender, &request)))?;
        self.publish();
        if let Outcome::AlterPartition(Ok(mut topics)) = outcome
            && !is_frozen
        {
            let (index, result) = topics.pop()?.1.pop()?;
            let answer = alter_partition::answer(&partition_data(index, result))?;
            let event = effect::Event::IsrAnswered {
                partition_epoch,
                answer,
            };
            self.nodes.get_mut(at)?.handle(self.setup, event);
        }
        Some(())
    }

    /// The follower truncates its log, or else copies and acknowledges all that the leader has.
    fn fetch(&mut self, at: usize) -> Option<()> {
        let setup = self.setup;
        let (leader, state) = self.leader_of(self.nodes.get(at)?)?;
        let leader_epoch = state.leader_epoch;
        let both = [position(leader.id), at];
        let [leader, follower] = self.nodes.get_disjoint_mut(both).ok()?;
        let leader_end = leader.log().end();
        if let Some(last) = follower.log().last_epoch() {
            // A log without files knows its leader's epoch too.
            let mut epochs = leader.log().epochs.clone();
            epochs.assign(leader_epoch, leader_end);
            let found = epochs.end_offset_for(last, leader_end)?;
            let log = follower.log();
            if has_diverged(last, log.end(), found) {
                let own = log.epochs.end_offset_for(found.epoch, log.end());
                follower.handle(
                    setup,
                    effect::Event::Diverged {
                        leader_epoch,
                        epoch: found.epoch,
                        end: found.end,
                        own: own.map(|it| (it.epoch, it.end)),
                    },
                );
                return Some(());
            }
        }
        follower.copy(
            leader_epoch,
            leader.log().records_from(follower.log().end()),
        );
        let sender = Follower {
            id: follower.id,
            epoch: Some(follower.process.as_ref()?.epoch),
        };
        leader.handle(
            setup,
            effect::Event::FollowerFetch(FollowerFetch {
                follower: sender.id,
                broker_epoch: sender.epoch,
                is_eligible: leader.is_eligible(setup, &self.image, sender),
                judged_by: self.image.version(),
                leader_epoch,
                offset: leader_end,
                log_start: Offset::ZERO,
                leader_end,
                sent_end: None,
            }),
        );
        follower.handle(
            setup,
            effect::Event::Replicated {
                leader_epoch,
                state: LeaderState {
                    high_watermark: leader.high_watermark()?,
                    log_start: Offset::ZERO,
                },
                bounds: follower.log().bounds(),
                last_epoch: follower.log().last_epoch(),
            },
        );
        Some(())
    }
}

impl fmt::Display for World<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; logs", decisions::state(self.partition()))?;
        for node in self.holders() {
            let records = node.log().records.iter().map(|(record, _)| record.ilog2());
            match node.process {
                Some(_) => write!(f, " {:?}", records.collect::<Vec<_>>())?,
                None => f.write_str(" down")?,
            }
        }
        Ok(())
    }
}
