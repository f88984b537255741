//! One broker: its disks, and the process that carries out the decisions of its replica.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ottla::broker::control::alter_partition;
use ottla::broker::fetch_session::PartitionAsk;
use ottla::broker::handler::records::fetch::{Follower, standing};
use ottla::controller::command::{Heartbeat, LogReport, RegisterBroker};
use ottla::metadata::{BrokerEpoch, BrokerId, ImageVersion, Incarnation, MetadataImage};
use ottla::replica::ReplicaKey;
use ottla::replica::core::effect::{Acks, Effect, Event, RequestOutcome, RequestTicket};
use ottla::replica::core::home::{self, Home, Usability};
use ottla::replica::core::judge::{
    Removal, RemovalAction, RemovalRefusal, RemovedDataHandling, ReplicaFacts,
};
use ottla::replica::core::partition::{Partition, RoleState};
use ottla::replica::core::policy::WriteOrigin;
use ottla::replica::core::role::AssignedRole;
use ottla::replica::isr_change::IsrProposal;
use ottla_storage::time::MonoMillis;
use ottla_storage::{DirectoryId, LeaderEpoch, Offset};
use uuid::Uuid;

use super::disk::{Disk, Log, Records};
use super::setup::{FEATURES, Layout, Setup};
use super::world::{hash_image, partition_in};
use crate::sim::node::broker;

static UNWRITTEN: LazyLock<Log> = LazyLock::new(Log::default);

/// Whether a process has the disk on which the partition began, or the one that has replaced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Mount {
    With,
    Without,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    Running,
    Stopping,
    /// The broker has stopped waiting for its handover, and asks to be fenced.
    Abandoning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Hang {
    None,
    /// The leader gives way, and waits for its followers.
    Waiting,
    /// The broker may tell the controller.
    Reported,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) id: BrokerId,
    layout: Layout,
    pub(super) own: Disk,
    /// The first disk, or the directory beneath the mount point.
    other: Disk,
    pub(super) process: Option<Process>,
    /// The records whose writes this broker has acknowledged.
    pub(super) acknowledged: Records,
}

#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) epoch: BrokerEpoch,
    pub(super) mount: Mount,
    pub(super) stage: Stage,
    pub(super) hang: Hang,
    pub(super) is_giving_way: bool,
    pub(super) has_failed_disk: bool,
    /// Whether the process has got past the directory report that precedes its first heartbeat.
    pub(super) is_ready: bool,
    /// The metadata of a broker whose only disk hangs, and which therefore gets no newer ones.
    pub(super) frozen_image: Option<Arc<MetadataImage>>,
    pub(super) home: Option<DirectoryId>,
    pub(super) core: Partition,
    pub(super) proposal: Option<IsrProposal>,
    aligned_epoch: Option<LeaderEpoch>,
    now: MonoMillis,
}

impl Process {
    pub(super) fn wants_fence(&self) -> bool {
        self.stage == Stage::Abandoning
            || (self.hang == Hang::Reported && self.frozen_image.is_some())
    }
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.own, &self.other, self.process.is_some()).hash(state);
        if let Some(it) = &self.process {
            (
                it.epoch,
                it.mount,
                it.stage,
                it.hang,
                it.is_giving_way,
                it.has_failed_disk,
                it.is_ready,
            )
                .hash(state);
            (it.home, &it.core, &it.proposal, it.aligned_epoch, it.now).hash(state);
            if let Some(image) = &it.frozen_image {
                hash_image(image, state);
            }
        }
    }
}

impl Node {
    pub(super) fn new(position: usize, layout: Layout) -> Self {
        let number = (position as u128 + 1) << 32;
        Self {
            id: broker(position),
            layout,
            own: Disk::empty(number + 1),
            other: Disk::empty(number),
            process: None,
            acknowledged: 0,
        }
    }

    const fn has_other(&self, mount: Mount) -> bool {
        matches!(
            (self.layout, mount),
            (Layout::TwoDisks, _) | (_, Mount::Without)
        )
    }

    pub(super) fn mounted(&self, mount: Mount) -> impl DoubleEndedIterator<Item = &Disk> + Clone {
        let other = self.has_other(mount).then_some(&self.other);
        other
            .into_iter()
            .chain((mount == Mount::With).then_some(&self.own))
    }

    fn mounted_mut(&mut self, mount: Mount) -> impl Iterator<Item = &mut Disk> {
        let other = self.has_other(mount).then_some(&mut self.other);
        other
            .into_iter()
            .chain((mount == Mount::With).then_some(&mut self.own))
    }

    fn home_disk(&mut self) -> Option<&mut Disk> {
        let home = self.process.as_ref()?.home?;
        [&mut self.own, &mut self.other]
            .into_iter()
            .find(|disk| disk.id == home)
    }

    /// The replica's log, which is empty if the broker is down or has none.
    pub(super) fn log(&self) -> &Log {
        let home = self.process.as_ref().and_then(|it| it.home);
        let disk = [&self.own, &self.other]
            .into_iter()
            .find(|disk| Some(disk.id) == home);
        disk.and_then(|disk| disk.log.as_ref())
            .unwrap_or(&UNWRITTEN)
    }

    pub(super) fn role(&self) -> Option<RoleState> {
        Some(self.process.as_ref()?.core.role_state())
    }

    pub(super) fn high_watermark(&self) -> Option<Offset> {
        self.process.as_ref()?.core.high_watermark()
    }

    /// The metadata that this broker has, if the controller's are `current`.
    fn image<'a>(&'a self, current: &'a MetadataImage) -> &'a MetadataImage {
        let frozen = self
            .process
            .as_ref()
            .and_then(|it| it.frozen_image.as_deref());
        frozen.unwrap_or(current)
    }

    fn find_home(&self, mount: Mount, assigned: DirectoryId) -> Home {
        home::find(
            self.mounted(mount).map(|disk| (disk.id, disk.stored_log())),
            assigned,
        )
    }

    pub(super) fn registration(&self, mount: Mount, image: &MetadataImage) -> RegisterBroker {
        let markers = self
            .mounted(mount)
            .map(|disk| disk.clean_epoch.map(BrokerEpoch::get));
        let unique = image.next_broker_epoch().get().unsigned_abs();
        RegisterBroker {
            broker: self.id,
            incarnation: Incarnation(Uuid::from_u128(unique.into())),
            previous_epoch: RegisterBroker::epoch_proved_by(markers),
            endpoints: Vec::new(),
            rack: None,
            directories: self.mounted(mount).map(|disk| disk.id).collect(),
            feature: FEATURES,
        }
    }

    /// Starts the process that `image` has registered.
    pub(super) fn start(&mut self, setup: &Setup, mount: Mount, image: &MetadataImage) {
        let assigned = partition_in(image).directory_of(self.id);
        let found = assigned.map(|assigned| (self.find_home(mount, assigned), assigned));
        for disk in self.mounted_mut(mount) {
            disk.clean_epoch = None;
            if found.is_some_and(|(home, assigned)| home::is_superseded(disk.id, home, assigned)) {
                disk.aside = disk.kept();
                disk.log = None;
            }
        }
        self.process = Some(Process {
            epoch: image.brokers().find(self.id).map_or_default(|it| it.epoch),
            mount,
            stage: Stage::Running,
            hang: Hang::None,
            is_giving_way: false,
            is_ready: image
                .brokers()
                .find(self.id)
                .is_some_and(|it| !it.is_fenced),
            has_failed_disk: false,
            frozen_image: None,
            home: None,
            core: Partition::new(self.id, setup.replica),
            proposal: None,
            aligned_epoch: None,
            now: MonoMillis::ZERO,
        });
    }

    pub(super) fn exit_cleanly(&mut self) {
        let high_watermark = self.high_watermark();
        if let Some(log) = self.home_disk().and_then(|disk| disk.log.as_mut()) {
            log.stored_high_watermark = high_watermark.unwrap_or(log.stored_high_watermark);
        }
        if let Some(process) = self.process.take() {
            let failed = process.has_failed_disk.then_some(self.own.id);
            for disk in self
                .mounted_mut(process.mount)
                .filter(|disk| Some(disk.id) != failed)
            {
                disk.clean_epoch = Some(process.epoch);
            }
        }
    }

    pub(super) fn kill(&mut self) {
        if let Some(log) = self.home_disk().and_then(|disk| disk.log.as_mut()) {
            log.recover();
        }
        self.process = None;
    }

    /// Passes the metadata to the replica. `is_opened` says that something asks for its log.
    pub(super) fn follow(&mut self, setup: &Setup, image: &MetadataImage, is_opened: bool) {
        let partition = partition_in(image);
        let process = self.process.as_ref().filter(|it| it.frozen_image.is_none());
        let Some((process, assigned)) = process.zip(partition.directory_of(self.id)) else {
            return;
        };
        let any = self.mounted(process.mount).next_back().map(|disk| disk.id);
        let named = partition.home_of(self.id).unwrap_or(assigned);
        let home = process
            .home
            .or_else(|| match self.find_home(process.mount, named) {
                Home::Found(id) | Home::Assigned(id) => Some(id),
                Home::Any => any,
                Home::Unknown => {
                    // A follower's fetcher opens the log too.
                    let is_opened = is_opened
                        || partition.leader.is_some()
                        || home::opens_for_election(partition, self.id);
                    let is_led = partition.leader == Some(self.id);
                    any.filter(|_| {
                        is_opened && home::may_start_empty_log(is_led, process.has_failed_disk)
                    })
                }
            });
        let Some(process) = self.process.as_mut().filter(|_| home.is_some()) else {
            return;
        };
        process.home = home;
        process
            .proposal
            .take_if(|it| !alter_partition::stands(image, self.id, it));
        let is_giving_way = process.is_giving_way;
        let log = self.log();
        let role = AssignedRole::of(partition, self.id)
            .into_event(log.bounds(), log.stored_high_watermark);
        self.handle(setup, role);
        if partition.leader == Some(self.id) {
            self.handle(setup, Event::GiveWay(is_giving_way));
            for id in &partition.replicas {
                let epoch = image.brokers().find(*id).map(|it| it.epoch);
                if !self.is_eligible(setup, image, Follower { id: *id, epoch }) {
                    self.handle(setup, Event::FollowerGone(*id, image.version()));
                }
            }
        }
    }

    /// Whether this leader's metadata allow a follower in the ISR.
    pub(super) fn is_eligible(
        &self,
        setup: &Setup,
        current: &MetadataImage,
        follower: Follower,
    ) -> bool {
        let ask = PartitionAsk {
            fetch_offset: 0,
            max_bytes: 0,
            current_leader_epoch: 0,
            last_fetched_epoch: 0,
            log_start_offset: 0,
            stream_id: 0,
            sent: None,
        };
        let image = self.image(current);
        let topic = image.topics().by_id(setup.key.0);
        topic.is_some_and(|topic| standing(image, topic, 0, follower, &ask) == Ok(true))
    }

    pub(super) fn write(&mut self, setup: &Setup, record: Records, acks: Acks) {
        self.handle(
            setup,
            Event::Produce {
                ticket: RequestTicket(record.into()),
                origin: WriteOrigin::Client,
                acks,
                deadline: MonoMillis::MAX,
            },
        );
    }

    /// Appends the records of a fetch response from the leader of `epoch`.
    pub(super) fn copy(&mut self, epoch: LeaderEpoch, records: &[(Records, LeaderEpoch)]) {
        if let Some(disk) = self.home_disk() {
            for (record, epoch) in records {
                disk.append(*record, *epoch);
            }
        }
        if let Some(process) = &mut self.process {
            process.aligned_epoch = Some(epoch);
        }
    }

    pub(super) fn check_lag(&mut self, setup: &Setup) {
        if let Some(process) = &mut self.process {
            process.now = process
                .now
                .saturating_add(setup.replica.lag_max + Duration::from_millis(1));
        }
        self.handle(setup, Event::CheckIsr);
    }

    /// Runs the replica's state machine, and carries out its effects.
    pub(super) fn handle(&mut self, setup: &Setup, event: Event) {
        let Some(process) = &mut self.process else {
            return;
        };
        let mut effects = Vec::new();
        process.core.handle(process.now, event, &mut effects);
        if process.hang == Hang::Waiting && !process.core.waits_to_give_way() {
            process.hang = Hang::Reported;
        }
        for effect in effects {
            self.execute(setup, effect);
        }
    }

    fn execute(&mut self, setup: &Setup, effect: Effect) {
        let record_of = |ticket: RequestTicket| Records::try_from(ticket.0).unwrap_or(0);
        match effect {
            Effect::Append {
                ticket,
                acks,
                deadline,
                leader_epoch,
            } => {
                if let Some(disk) = self.home_disk() {
                    disk.append(record_of(ticket), leader_epoch);
                }
                let bounds = self.log().bounds();
                self.handle(setup, Event::Moved(bounds));
                self.handle(
                    setup,
                    Event::Appended {
                        ticket,
                        acks,
                        deadline,
                        end: bounds.end,
                    },
                );
            }
            Effect::Answer { ticket, outcome } => {
                if outcome == RequestOutcome::Done {
                    self.acknowledged |= record_of(ticket);
                }
            }
            Effect::StartEpoch(epoch) => {
                if let Some(log) = self.home_disk().and_then(|disk| disk.log.as_mut()) {
                    log.epochs.assign(epoch, log.end());
                }
            }
            Effect::Remove(removal) => self.remove(setup, &removal),
            Effect::ProposeIsr {
                leader_epoch,
                partition_epoch,
                isr,
            } => {
                let (topic, partition) = setup.key;
                let key = ReplicaKey { topic, partition };
                if let Some(process) = &mut self.process {
                    process.proposal = Some(IsrProposal {
                        key,
                        leader_epoch,
                        partition_epoch,
                        isr,
                    });
                }
            }
        }
    }

    fn remove(&mut self, setup: &Setup, removal: &Removal) {
        let Some(process) = &self.process else {
            return;
        };
        let facts = ReplicaFacts {
            role_state: process.core.role_state(),
            next_epoch: None,
            policy: setup.replica.policy,
            floor: None,
            bounds: self.log().bounds(),
            last_epoch: self.log().last_epoch(),
            aligned_epoch: process.aligned_epoch,
            knows_unclean_elections: true,
            flushes_on_ack: setup.replica.flush_on_ack,
        };
        match facts.decide_removal(removal) {
            Ok(RemovalAction::Truncate(to, handling)) => {
                if let Some(disk) = self.home_disk() {
                    let removed = disk.log.as_mut().map_or(0, |log| log.truncate(to));
                    if handling != RemovedDataHandling::Deleted {
                        disk.aside |= removed;
                    }
                }
                self.handle(setup, Event::Moved(self.log().bounds()));
            }
            // The replica never gets in sync, which the verdict reports.
            Err(RemovalRefusal::Conflict(_)) => {}
            other => unreachable!("no log loses its start or breaks an invariant: {other:?}"),
        }
    }

    pub(super) fn heartbeat(&self) -> Option<Heartbeat> {
        let process = self.process.as_ref()?;
        Some(Heartbeat {
            broker: self.id,
            epoch: process.epoch,
            applied: ImageVersion::default().next(),
            wants_fence: process.wants_fence(),
            wants_shut_down: process.stage != Stage::Running,
            offline_directories: process
                .has_failed_disk
                .then_some(self.own.id)
                .into_iter()
                .collect(),
        })
    }

    /// The directory to report, if the broker's metadata name another.
    pub(super) fn directory_to_report(&self, current: &MetadataImage) -> Option<DirectoryId> {
        let process = self.process.as_ref()?;
        let assigned = partition_in(self.image(current)).directory_of(self.id)?;
        let usability = if process.has_failed_disk {
            Usability::DirectoryFailed
        } else if process.hang == Hang::Reported && process.frozen_image.is_none() {
            Usability::Lost
        } else {
            Usability::Usable
        };
        home::directory_to_report(process.home?, usability, assigned).filter(|it| *it != assigned)
    }

    pub(super) fn log_report(&self) -> Option<LogReport> {
        let process = self.process.as_ref()?;
        let (leader_epoch, high_watermark) =
            process.core.role_state().epoch_and_high_watermark()?;
        let log = self.log();
        Some(LogReport {
            broker: self.id,
            broker_epoch: process.epoch,
            leader_epoch,
            last_epoch: log.last_epoch(),
            epochs: log.epochs.entries().to_vec(),
            high_watermark,
            log_end: log.end(),
            is_intact: true,
            is_in_doubt: false,
        })
    }
}
