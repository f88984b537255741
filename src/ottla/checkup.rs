//! The nodes check each other, so that one node that runs but is wrong does no harm (decisions 0044
//! and 0045).
//!
//! - Every node calls every other one, and keeps in `links` who answers, how fast, and with what
//!   time.
//! - Each node judges its own clock (`calendar`), because it must not delete by a wrong one even
//!   without a controller.
//! - The quorum's leader also gets the observations of all nodes. `diagnosis` draws the
//!   conclusions, and the controller acts on them.

mod calendar;
mod diagnosis;
mod leading;
mod links;
mod messages;
mod moves;
mod syncs;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_platform::memory::usable_bytes;
use ottla_platform::sync::Mutex;
use ottla_quorum::{Carriers, broker_id, find_raft_peer, send_health_check, split_host_port};
use ottla_raft::{Metrics, Peer, Raft};
use ottla_runtime::task;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use uuid::Uuid;

use crate::broker::Broker;
use crate::broker::control::controller_service::Processes;
use crate::config::agreement::{self, SIDELINE_ENABLE};
use crate::metadata::feature::Feature;
use crate::metadata::{BrokerId, ImageVersion, Incarnation, MetadataImage, Overrides};
use crate::net::hosts;
use crate::telemetry::clock;
use crate::telemetry::problems::{Code, Problem};
use diagnosis::{BROKEN_FOR, Lasting};
use links::{Links, Port, Sent, TICK};
use messages::{Call, Observations, Report};

/// The pause of a node that has no other members to check.
const LONE_TICK: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// How long a starting node waits for the leader to record its settings. The leader asks for them,
/// so it never does if it cannot reach the node.
const DECLARED_WITHIN: Duration = Duration::from_secs(2);
/// A machine reports slightly different sizes after each boot, which need no new declaration.
const MEMORY_UNIT: u64 = 1 << 20;
/// The quorum's disk is reported if each of its last writes took this long.
const SLOW_WRITE: Duration = Duration::from_millis(500);

/// The checkups of one node.
pub(crate) struct Checkups {
    broker: Arc<Broker>,
    raft: Raft,
    carriers: Carriers,
    /// The quorum's runtime, on which the connections live.
    runtime: Handle,
    /// The id of this incarnation of the cluster.
    cluster_incarnation: Uuid,
    process: Incarnation,
    /// What this node declares, once it has settled its settings.
    settings: OnceLock<Overrides>,
    links: Mutex<Links>,
    own_location: Mutex<Option<moves::OwnLocation>>,
    claims: Mutex<moves::Claims>,
    calendar: Mutex<calendar::Calendar>,
    /// The last version of the metadata in which `syncs` has found the coordinators' topics synced.
    synced_in: Mutex<Option<ImageVersion>>,
    /// Wakes the leader's work at each tick, and when an answer changes the observations.
    diagnosis_due: Notify,
    /// Wakes the judgement of the clock.
    clocks_compared: Notify,
}

impl Checkups {
    pub(crate) fn new(
        broker: Arc<Broker>,
        raft: Raft,
        carriers: Carriers,
        runtime: Handle,
        cluster_incarnation: Uuid,
        process: Incarnation,
    ) -> Arc<Self> {
        let calendar = calendar::Calendar::new(clock::mono(), clock::system());
        clock::believe(calendar.origin(), false);
        Arc::new(Self {
            settings: OnceLock::new(),
            broker,
            raft,
            carriers,
            runtime,
            cluster_incarnation,
            process,
            links: Mutex::default(),
            own_location: Mutex::default(),
            claims: Mutex::default(),
            calendar: Mutex::new(calendar),
            synced_in: Mutex::default(),
            diagnosis_due: Notify::new(),
            clocks_compared: Notify::new(),
        })
    }

    /// Runs until the node must stop, and returns the reason.
    pub(crate) async fn run(self: Arc<Self>) -> String {
        task::spawn(leading::run(self.clone()));
        task::spawn(time::run(self.clone()));
        task::spawn(syncs::run(self.clone()));
        if self.broker.config.is_clustered() {
            task::spawn(moves::follow_own_location(self.clone()));
        }
        let mut reporter = Reporter::new(&self.broker);
        let mut hang = Lasting::default();
        loop {
            let metrics = self.raft.metrics();
            let image = self.broker.metadata.image();
            self.call_due_peers(&metrics, &image);
            self.update_deafness();
            reporter.replace(self.own_problems());
            if let Some(reason) = self.reason_to_stop(&mut hang) {
                return reason;
            }
            self.diagnosis_due.notify_one();
            self.clocks_compared.notify_one();
            task::sleep_aligned(
                if self.broker.config.is_clustered() || members(&metrics).count() > 1 {
                    TICK
                } else {
                    LONE_TICK
                },
            )
            .await;
        }
    }

    /// Declares this node's settings, and waits briefly until the metadata have them. The next start
    /// relies on that record, and so does the placement of the first replicas.
    pub(crate) async fn declare(self: Arc<Self>) {
        let memory = usable_bytes() / MEMORY_UNIT * MEMORY_UNIT;
        self.settings
            .get_or_init(|| agreement::declare(&self.broker.config, Some(memory)));
        self.diagnosis_due.notify_one();
        let mut versions = self.broker.metadata.versions();
        let recorded = async {
            while self.unrecorded_settings().is_some() && versions.changed().await.is_ok() {}
        };
        let _ = tokio::time::timeout(DECLARED_WITHIN, recorded).await;
    }

    /// This node's settings, if the metadata can hold them and do not have them yet.
    fn unrecorded_settings(&self) -> Option<&Overrides> {
        let settings = self.settings.get()?;
        let image = self.broker.metadata.load();
        let is_recorded = image
            .declared_settings()
            .any(|it| it == (self.broker.id, settings));
        (!is_recorded && image.supports(Feature::Checkups)).then_some(settings)
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        let mut links = self.links.lock();
        links.advance(clock::mono());
        links
    }

    fn calendar(&self) -> MutexGuard<'_, calendar::Calendar> {
        self.calendar.lock()
    }

    fn leads(&self) -> bool {
        self.raft.leader() == Some(self.raft.node())
    }

    fn call_due_peers(self: &Arc<Self>, metrics: &Metrics, image: &MetadataImage) {
        let me = self.broker.id;
        let counters = self.broker.replicas.counters();
        let others: BTreeMap<_, _> = members(metrics).filter(|(id, _)| *id != me).collect_tree();
        let serving = |id| {
            image
                .brokers()
                .find(id)
                .filter(|it| it.is_active())
                .map(|it| it.epoch)
        };
        let probes = serving(me).is_some() && self.broker.peers.get().is_some();
        let mut links = self.links();
        links.follow(
            others
                .keys()
                .map(|id| (*id, serving(*id).filter(|_| probes))),
        );
        links.note_flushes(
            counters.awaited_flushes.get(),
            counters.awaited_flush_millis.get(),
        );
        for (id, peer) in others {
            if let Some(sent) = links.begin(id, Port::Quorum) {
                let own = self.clone();
                task::spawn(async move {
                    let answer = own.call(&peer).await;
                    let has_failed = answer.is_none();
                    own.end_call(id, sent, answer);
                    if has_failed {
                        moves::bypass_stale_name(&own, id, &peer).await;
                    }
                });
            }
            if let Some(sent) = links.begin(id, Port::InterBroker) {
                let own = self.clone();
                task::spawn(async move {
                    let has_answered = own.broker.reaches(id).await;
                    own.links().end(id, sent, has_answered);
                });
            }
        }
    }

    fn end_call(&self, id: BrokerId, sent: Sent, answer: Option<Vec<u8>>) {
        let Some(bytes) = answer else {
            self.links().end(id, sent, false);
            return;
        };
        let report = messages::decode::<Report>(&bytes);
        if let Some(report) = &report {
            let version = ImageVersion(report.version);
            if report.is_fenced {
                self.broker.heard_of_fence(version);
            }
            self.broker.heard_of_metadata(id, version);
        }
        let is_news = self.links().note_answer(id, sent, report);
        if is_news {
            self.diagnosis_due.notify_one();
        }
    }

    /// The answer is no [`Report`] if the other node is starting or runs an older release.
    async fn call(&self, peer: &Peer) -> Option<Vec<u8>> {
        let (host, port) = split_host_port(&peer.member.address);
        let location = self
            .own_location
            .lock()
            .as_ref()
            .map(|it| it.location.clone());
        let call = Call {
            quorum: self.cluster_incarnation.as_u128(),
            node: self.broker.id.get(),
            process: self.process.0.as_u128(),
            leads: self.leads(),
            location,
            bypasses_name: hosts::detour(host, port).is_some(),
        };
        send_health_check(
            &self.carriers,
            peer,
            &messages::encode(&call),
            ANSWER_WITHIN,
        )
        .await
    }

    /// Answers another node, if `body` is a checkup from this cluster. `source` is the caller's
    /// address, if it has authenticated.
    pub(crate) fn answer(&self, body: &[u8], source: Option<IpAddr>) -> Option<Vec<u8>> {
        let call = messages::decode::<Call>(body)
            .filter(|it| it.quorum == self.cluster_incarnation.as_u128())?;
        self.raft.note_reached();
        let caller = BrokerId::from_wire(call.node)?;
        let is_clone = self.links().note_call(caller, call.process);
        let source = source.filter(|_| !is_clone);
        if let Some(location) = call.location {
            self.claims
                .lock()
                .record(clock::mono(), caller, location, source);
        }
        if call.bypasses_name && source.is_some() {
            moves::delay_readiness(self);
        }
        let image = self.broker.metadata.image();
        let is_fenced = image.brokers().find(caller).is_some_and(|it| it.is_fenced);
        let time = clock::system();
        let is_steady = self.calendar().is_steady(clock::mono(), time);
        Some(messages::encode(&Report {
            process: self.process.0.as_u128(),
            time_ms: time.as_millis(),
            is_steady,
            version: image.version().0,
            is_fenced: is_fenced && !self.raft.is_forked(),
            is_clone,
            observations: call.leads.then(|| self.observations()),
        }))
    }

    fn observations(&self) -> Observations {
        let seen = self.links().observations();
        Observations {
            settings: self.unrecorded_settings().cloned(),
            synced_in: self.synced_in.lock().map(|it| it.0),
            is_stale: self.broker.contact.is_stale(),
            is_forked: self.raft.is_forked(),
            ..seen
        }
    }

    fn may_sideline(&self, image: &MetadataImage) -> bool {
        let layers = self.broker.config_layers(image, None);
        image.supports(Feature::Checkups)
            && agreement::value(&layers, image, SIDELINE_ENABLE) == "true"
    }

    fn update_deafness(&self) {
        let since_leader = self.raft.since_leader();
        let is_led = self.leads() || since_leader.is_some_and(|since| since < 4 * TICK);
        let is_deaf = self.links().is_deaf(is_led);
        self.broker.contact.set_deaf(is_deaf);
    }

    fn own_problems(&self) -> Vec<Problem> {
        let is_slow = self.raft.write_age() >= self.broker.config.storage.stall
            || self.raft.write_time() >= SLOW_WRITE;
        let message = || {
            format!(
                "the disk of the quorum's log on node {} is very slow or hangs",
                self.broker.id
            )
        };
        let mut found =
            Vec::from_iter(is_slow.then(|| Problem::new(Code::QuorumDiskSlow, message())));
        found.extend(self.links().cloned_nodes().map(|id| {
            let message = format!("a second process has called as node {id}, probably a clone of its machine, and was refused");
            Problem::new(Code::NodeDuplicated, message).affecting("node", [id])
        }));
        found.extend(moves::stale_name_problem(self));
        found
    }

    fn reason_to_stop(&self, hang: &mut Lasting<()>) -> Option<String> {
        if self.links().is_clone() {
            return Some(format!(
                "node {} is already running at the address that the other nodes have for it, so this process is a copy. Give it an \
                 empty data directory and another --id",
                self.broker.id
            ));
        }
        let hangs = self.raft.write_age() >= self.broker.config.storage.failure_timeout;
        // A process that was paused during a write finishes it as soon as it runs again.
        let hang = hang.note(self.links().awake(), hangs.then_some(()), BROKEN_FOR);
        hang.map(|()| "a write to the quorum's log has not finished within log.dir.failure.timeout.ms: check the disk".to_owned())
    }
}

impl Processes for Checkups {
    fn find(
        self: Arc<Self>,
        node: BrokerId,
    ) -> Pin<Box<dyn Future<Output = Option<Incarnation>> + Send>> {
        let found = self.runtime.clone().spawn(async move {
            if node == self.broker.id {
                return Some(self.process);
            }
            let peer = find_raft_peer(self.raft.metrics(), node)?;
            // The first attempt may meet the old process's connection, or the node's old address.
            let answer = match self.call(&peer).await {
                Some(answer) => answer,
                None => self.call(&peer).await?,
            };
            Some(Incarnation(Uuid::from_u128(
                messages::decode::<Report>(&answer)?.process,
            )))
        });
        Box::pin(async { found.await.ok()? })
    }
}

fn members(metrics: &Metrics) -> impl Iterator<Item = (BrokerId, Peer)> {
    let all = metrics.voters.iter().chain(&metrics.observers);
    all.filter_map(|(id, member)| {
        Some((
            broker_id(*id)?,
            Peer {
                id: *id,
                member: member.clone(),
            },
        ))
    })
}

fn voters(metrics: &Metrics) -> BTreeSet<BrokerId> {
    metrics
        .voters
        .keys()
        .copied()
        .filter_map(broker_id)
        .collect_tree()
}

/// The nodes that are expected to run: the voters, and the brokers that are not fenced.
fn live_nodes(metrics: &Metrics, image: &MetadataImage) -> BTreeSet<BrokerId> {
    let brokers = image.brokers().iter().filter(|it| !it.is_fenced);
    brokers
        .map(|it| it.id)
        .chain(voters(metrics))
        .collect_tree()
}

/// Lists problems, and logs each of them when it begins.
struct Reporter {
    list: crate::telemetry::problems::Reporter,
    logged: BTreeSet<String>,
}

impl Reporter {
    fn new(broker: &Broker) -> Self {
        Self {
            list: broker.problem_list().reporter(),
            logged: BTreeSet::new(),
        }
    }

    fn replace(&mut self, problems: Vec<Problem>) {
        for Problem {
            code,
            message,
            cure,
            ..
        } in problems
            .iter()
            .filter(|it| !self.logged.contains(&it.message))
        {
            if *code == Code::ClockUnconfirmed.name() {
                tracing::info!(%code, "{message}");
            } else {
                tracing::warn!(%code, "{message}: {cure}");
            }
        }
        self.logged = problems.iter().map(|it| it.message.clone()).collect_tree();
        self.list.replace(problems, Vec::new());
    }
}
