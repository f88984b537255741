//! One node: its disk, which outlives processes, and the process that runs on it, if one does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use ottla::broker::apply::{self, Here};
use ottla::broker::control::assign_replicas::Reports;
use ottla::broker::control::lifecycle::Life;
use ottla::config::NodeConfig;
use ottla::controller::MetadataMachine;
use ottla::metadata::image::FeatureRange;
use ottla::metadata::record::{EndpointRecord, FEATURE_MAX};
use ottla::metadata::{
    BrokerEpoch, BrokerId, ImageVersion, Incarnation, MetadataDelta, MetadataImage, Publisher,
};
use ottla::replica::following::FetchOrder;
use ottla::replica::isr_change::IsrProposal;
use ottla::replica::replicas::Outbound;
use ottla::replica::{Replica, ReplicaKey, ReplicaMap, Replicas, following, isr_change};
use ottla::throttle::Throttle;
use ottla_storage::log_dir::{LogDir, LogDirOptions, Tuning};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{Clock, DirectoryId};
use tokio::sync::mpsc::UnboundedReceiver;
use uuid::Uuid;

use super::call::RegisterBroker;
use super::controller::Controller;
use super::damage::Injury;
use super::following::Following;
use super::leading::Leading;
use crate::disk::SimDisk;
use crate::rng::Rng;

/// The time of a simulated cluster: every node has the same, apart from a [`NodeClock`] that is
/// wrong.
#[derive(Debug, Default)]
pub(super) struct SimClock(AtomicU64);

impl SimClock {
    pub(super) fn set(&self, millis: u64) {
        self.0.store(millis, Ordering::Relaxed);
    }

    fn millis(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Clock for SimClock {
    fn mono(&self) -> MonoMillis {
        MonoMillis::from_millis(self.millis())
    }

    fn wall(&self) -> WallMillis {
        // A hole is as old as its file, and simulated files are from the first day of 1970.
        // Retention must not reach back that far.
        WallMillis::from_millis(DAY_MS + i64::try_from(self.millis()).unwrap_or_default())
    }
}

const DAY_MS: i64 = 86_400_000;

/// The clock of one node, and the days that it is ahead. The other nodes confirm only the true
/// time.
#[derive(Debug)]
struct NodeClock(Arc<SimClock>, Arc<AtomicI64>);

impl Clock for NodeClock {
    fn mono(&self) -> MonoMillis {
        self.0.mono()
    }

    fn wall(&self) -> WallMillis {
        WallMillis::from_millis(
            (self.0.wall().as_millis() + self.1.load(Ordering::Relaxed) * DAY_MS).max(0),
        )
    }

    fn confirmed(&self) -> WallMillis {
        self.0.wall()
    }
}

/// The number of reports that are sent at a time. With only one, a report that is never accepted
/// blocks all the others.
const REPORTS_AT_ONCE: usize = 1;

/// One machine.
pub(super) struct Node {
    pub(super) id: BrokerId,
    pub(super) disk: SimDisk,
    directory: DirectoryId,
    /// A second directory, which holds no logs.
    spare: Option<DirectoryId>,
    /// The disk's count of power cuts when the process was started.
    power_cuts: u64,
    /// Increases whenever a process starts or ends, so that events for an earlier process are
    /// dropped.
    pub(super) boot: u64,
    pub(super) process: Option<Process>,
    pub(super) is_paused: bool,
    /// The length of its copy of the quorum's log. Entries are synced before they are acknowledged.
    pub(super) log_index: usize,
    /// How much slower than others it follows the metadata, in milliseconds.
    pub(super) slowness: u64,
    /// The extra latency of its disk, in milliseconds.
    pub(super) disk_slowness: u64,
    days_ahead: Arc<AtomicI64>,
    /// The damage to its files that it has not repaired yet.
    pub(super) injuries: Vec<Injury>,
    /// A snapshot of its disk, and how far its copy of the quorum's log reached then.
    pub(super) backup: Option<(SimDisk, usize)>,
}

/// A running process: the node's real components, and the simulator's model of the tasks that
/// connect them.
pub(super) struct Process {
    pub(super) publisher: Publisher,
    pub(super) machine: MetadataMachine,
    pub(super) applied_index: usize,
    /// The image that its replicas follow.
    pub(super) seen: Arc<MetadataImage>,
    pub(super) directory: Arc<LogDir>,
    pub(super) replicas: Replicas,
    pub(super) proposals: UnboundedReceiver<IsrProposal>,
    pub(super) orders: UnboundedReceiver<FetchOrder>,
    work: mpsc::Receiver<Arc<Replica>>,
    pub(super) life: Life,
    pub(super) registration: RegisterBroker,
    pub(super) epoch: Option<BrokerEpoch>,
    /// The data plane runs: its replicas follow the metadata.
    pub(super) is_serving: bool,
    pub(super) throttle: Throttle,
    /// The number of the call to the controller that is in flight.
    pub(super) call: Option<u64>,
    pub(super) isr_waiting: BTreeMap<ReplicaKey, IsrProposal>,
    pub(super) isr_call: Option<(u64, Vec<IsrProposal>)>,
    /// The replicas whose actual directory differs from the one in the metadata.
    pub(super) reports: Reports,
    pub(super) following: Following,
    pub(super) leading: Leading,
    pub(super) controller: Option<Controller>,
    pub(super) is_disk_due: bool,
    pub(super) is_publish_due: bool,
}

pub(super) fn data_path() -> &'static Path {
    Path::new("/data")
}

impl Node {
    pub(super) fn new(position: usize, has_spare: bool, rng: &mut Rng) -> Self {
        Self {
            id: broker(position),
            disk: SimDisk::new(),
            directory: directory(rng),
            spare: has_spare.then(|| directory(rng)),
            power_cuts: 0,
            boot: 0,
            process: None,
            is_paused: false,
            log_index: 0,
            slowness: 0,
            disk_slowness: 0,
            days_ahead: Arc::default(),
            injuries: Vec::new(),
            backup: None,
        }
    }

    pub(super) fn set_days_ahead(&self, days: i64) {
        self.days_ahead.store(days, Ordering::Relaxed);
    }

    pub(super) const fn is_injured(&self) -> bool {
        !self.injuries.is_empty()
    }

    /// Replaces the disk with an empty one that has new directory ids.
    pub(super) fn replace_disk(&mut self, rng: &mut Rng) {
        self.disk = SimDisk::new();
        self.backup = None;
        self.injuries.clear();
        self.directory = directory(rng);
        self.spare = self.spare.map(|_| directory(rng));
    }

    /// Starts a process on the disk. Its metadata start from the entries that its copy of the
    /// quorum's log already has.
    pub(super) fn start(
        &mut self,
        clock: &Arc<SimClock>,
        config: &NodeConfig,
        machine: (MetadataMachine, Publisher, usize),
        rng: &mut Rng,
    ) -> Result<(), String> {
        let clock = Arc::new(NodeClock(clock.clone(), self.days_ahead.clone()));
        self.boot += 1;
        self.power_cuts = self.disk.counts().crashes;
        let map = Arc::new(ReplicaMap::default());
        let options = LogDirOptions {
            path: PathBuf::from(data_path()),
            fs: Arc::new(self.disk.mount()),
            clock: clock.clone(),
            events: map.clone(),
            node_id: self.id.get(),
            new_id: self.directory,
            tuning: Tuning {
                threads: 0,
                ballast_bytes: 0,
                // Some processes have to close the files of idle logs, and some treat their few
                // logs as a crowded directory.
                open_files: if rng.chance(25) { 6 } else { 1000 },
                crowded_from: if rng.chance(25) { 0 } else { 1000 },
                // A history then fills several files.
                write_ahead_file_bytes: 4 << 10,
                ..Tuning::default()
            },
        };
        let directory = Arc::new(LogDir::start(options).map_err(|error| error.to_string())?);
        let (isr_proposals, proposals) = isr_change::queue();
        let (fetch_orders, orders) = following::queue();
        #[expect(
            clippy::disallowed_methods,
            reason = "bounded by the partitions; the simulator works the line off"
        )]
        let (line, work) = mpsc::channel();
        let outbound = Outbound {
            isr_proposals,
            fetch_orders,
            work: line,
            clock: clock.clone(),
            counters: Arc::default(),
        };
        let replicas = Replicas::new(
            self.id,
            map,
            vec![directory.clone()],
            (config.storage.clone(), config.replica.lag_max),
            outbound,
        );
        let registration = RegisterBroker {
            broker: self.id,
            incarnation: Incarnation(uuid(rng)),
            previous_epoch: directory
                .clean_broker_epoch()
                .and_then(BrokerEpoch::from_wire),
            endpoints: vec![EndpointRecord {
                listener: "PLAINTEXT".to_owned(),
                host: format!("node-{}", self.id),
                port: 9092,
                security_protocol: 0,
            }],
            rack: config.rack.clone(),
            directories: [directory.id()].into_iter().chain(self.spare).collect(),
            feature: FeatureRange {
                min: 1,
                max: FEATURE_MAX,
            },
        };
        let (machine, publisher, applied_index) = machine;
        self.process = Some(Process {
            publisher,
            machine,
            applied_index,
            seen: Arc::default(),
            directory,
            replicas,
            proposals,
            orders,
            work,
            life: Life::new(clock.mono(), config.controller.heartbeat_interval),
            registration,
            epoch: None,
            is_serving: false,
            throttle: Throttle::default(),
            call: None,
            isr_waiting: BTreeMap::new(),
            isr_call: None,
            reports: Reports::default(),
            following: Following::default(),
            leading: Leading::new(usize::try_from(config.broker.fetch_sessions_max).unwrap_or(0)),
            controller: None,
            is_disk_due: false,
            is_publish_due: false,
        });
        Ok(())
    }

    /// Whether the process cannot continue, because its only directory is lost or the power failed
    /// in the middle of a call.
    pub(super) fn has_failed(&self) -> bool {
        let process = self.process.as_ref();
        process
            .is_some_and(|process| self.has_lost_power() || process.directory.failure().is_some())
    }

    /// Whether the disk has lost power in the middle of this step.
    pub(super) fn has_lost_power(&self) -> bool {
        self.disk.counts().crashes > self.power_cuts
    }

    /// Ends the process at once. The caller decides what its disk keeps.
    pub(super) fn end(&mut self) {
        self.boot += 1;
        self.is_paused = false;
        self.process = None;
    }
}

impl Drop for Process {
    /// Breaks the reference cycle between replicas and their directories, which would otherwise
    /// never be freed.
    fn drop(&mut self) {
        self.replicas.forget();
    }
}

impl Process {
    pub(super) fn here<'a>(&'a self, config: &'a NodeConfig) -> Here<'a> {
        Here {
            id: self.registration.broker,
            fixed: &config.values,
            replicas: &self.replicas,
        }
    }

    /// Starts the data plane once the node's own metadata show its registration.
    pub(super) fn serve_if_registered(&mut self, config: &NodeConfig) -> bool {
        let image = self.publisher.image();
        let known = image.brokers().find(self.registration.broker);
        let known = known.map(|own| own.epoch);
        if self.is_serving || self.epoch.is_none() || known < self.epoch {
            return false;
        }
        self.is_serving = true;
        apply::set_strays_aside(self.here(config), &image);
        // This fails only if a thread cannot be started, and the simulator uses none.
        let _ = self.replicas.recover();
        true
    }

    /// Applies the latest image to the replicas.
    pub(super) fn follow_image(&mut self, config: &NodeConfig) {
        let image = self.publisher.image();
        if self.seen.version() == ImageVersion::default() {
            apply::set_strays_aside(self.here(config), &image);
        }
        let delta = MetadataDelta::between(&self.seen, &image);
        apply::apply(self.here(config), &delta, &image);
        self.seen = image;
    }

    /// The version of the image that its replicas follow, which its heartbeats report.
    pub(super) fn applied(&self) -> ImageVersion {
        self.seen.version()
    }

    /// Runs the replicas that have queued work.
    pub(super) fn work(&self) {
        while let Ok(replica) = self.work.try_recv() {
            replica.work_for(16);
        }
    }

    /// The directories to report to the controller, for the replicas that the metadata place
    /// elsewhere.
    pub(super) fn directories_to_report(&mut self) -> Vec<(ReplicaKey, DirectoryId)> {
        for key in self.replicas.in_doubt().take() {
            if let Some(home) = self.replicas.lies_in(key) {
                self.reports.add(key, home);
            }
        }
        let image = self.publisher.image();
        self.reports
            .forget_what_is_over(&image, self.registration.broker);
        self.reports.due(&image, REPORTS_AT_ONCE)
    }

    pub(super) fn replica(&self, key: ReplicaKey) -> Option<Arc<Replica>> {
        self.replicas.find(key.topic, key.partition)
    }

    /// Its replicas, in order.
    pub(super) fn all_replicas(&self) -> BTreeMap<ReplicaKey, Arc<Replica>> {
        let all = self.replicas.all();
        all.into_iter().map(|each| (each.key(), each)).collect()
    }
}

pub(super) fn broker(position: usize) -> BrokerId {
    let id = i32::try_from(position + 1)
        .ok()
        .and_then(BrokerId::from_wire);
    id.unwrap_or(BrokerId::ZERO)
}

pub(super) fn position(broker: BrokerId) -> usize {
    usize::try_from(broker.get()).unwrap_or(1).saturating_sub(1)
}

pub(super) fn uuid(rng: &mut Rng) -> Uuid {
    let bits = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}

fn directory(rng: &mut Rng) -> DirectoryId {
    DirectoryId::new(uuid(rng))
}
