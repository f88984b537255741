//! The leader's part of the checkups: it reports the diagnosis, and has the controller and the
//! quorum act on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_quorum::node_id;
use ottla_raft::Term;
use ottla_raft::members::Order;
use ottla_runtime::task;
use ottla_storage::time::MonoMillis;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::diagnosis::{AilmentHistory, BROKEN_FOR, Break, Lasting, Picture, Symptoms, suspects};
use super::{Checkups, Reporter, live_nodes, voters};
use crate::config::agreement;
use crate::config::keys::broker_keys;
use crate::controller::Command;
use crate::controller::command::Checkup;
use crate::metadata::image::Ailment;
use crate::metadata::{BrokerEpoch, BrokerId, ImageVersion, MetadataImage};
use crate::telemetry::problems::{Code, Problem};

/// The pause between two diagnoses for each node, because a diagnosis looks at every pair of nodes.
const PAUSE_PER_NODE: Duration = Duration::from_millis(10);
/// The pause before a command is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
const NAMED_LINKS_MAX: usize = 4;

/// What a node remembers while it leads in one term.
#[derive(Default)]
struct Leadership {
    term: Option<Term>,
    histories: BTreeMap<(BrokerId, Option<BrokerEpoch>), AilmentHistory>,
    successor: Lasting<BrokerId>,
    broken_links: [Lasting<()>; 2],
    /// The last command about each node, the metadata that it was sent for, and the task that waits
    /// for it.
    sent: BTreeMap<BrokerId, (Checkup, ImageVersion, JoinHandle<()>)>,
    transfer: Option<JoinHandle<()>>,
    recording_syncs: Option<JoinHandle<()>>,
}

pub(super) async fn run(checkups: Arc<Checkups>) {
    let mut reporter = Reporter::new(&checkups.broker);
    let mut leadership = Leadership::default();
    let mut pause_end = Instant::now();
    loop {
        checkups.diagnosis_due.notified().await;
        if Instant::now() < pause_end {
            sleep_until(pause_end).await;
        }
        let own = checkups.leads().then(|| checkups.observations());
        let Some(own) = own.filter(|it| !it.peers.is_empty()) else {
            leadership = Leadership::default();
            reporter.replace(Vec::new());
            declare_alone(&checkups).await;
            continue;
        };
        let metrics = checkups.raft.metrics();
        let image = checkups.broker.metadata.image();
        // A node can win the election that it has called for its successor. It must try again
        // before the brokers' sessions end.
        if leadership.term != Some(metrics.term) {
            leadership = Leadership {
                term: Some(metrics.term),
                ..Leadership::default()
            };
        }
        let mut observations = BTreeMap::from([(checkups.broker.id, own)]);
        observations.extend(
            checkups
                .links()
                .reports()
                .filter_map(|(id, it)| Some((id, it.observations.clone()?))),
        );
        let picture = Picture {
            observations,
            voters: voters(&metrics),
            live: live_nodes(&metrics, &image),
        };
        let now = checkups.links().awake();
        let slow = leadership.instruct_controller(&checkups, now, &picture, &image);
        leadership.record_syncs(&checkups, &picture, &image);
        leadership.hand_over(&checkups, now, &picture, &image, &slow);
        reporter.replace(leadership.problems(now, &picture, &image, &slow));
        pause_end = Instant::now()
            + PAUSE_PER_NODE * u32::try_from(picture.observations.len()).unwrap_or(1);
    }
}

/// A node without other members has nobody to diagnose, but its next start needs its settings.
async fn declare_alone(checkups: &Checkups) {
    if let Some(settings) = checkups.unrecorded_settings().filter(|_| checkups.leads()) {
        let checkup = Checkup::Settings(checkups.broker.id, settings.clone());
        let controller = &checkups.broker.admin.controller;
        // After a failure, the next tick sends it again.
        drop(controller.submit(Command::Checkup(checkup)).await);
    }
}

impl Leadership {
    /// Tells the controller what has to change, and returns the nodes that are slow.
    fn instruct_controller(
        &mut self,
        checkups: &Checkups,
        now: MonoMillis,
        picture: &Picture,
        image: &MetadataImage,
    ) -> BTreeSet<BrokerId> {
        let may_sideline = checkups.may_sideline(image);
        // An operator who has chosen a session timeout has also chosen how long a follower may be
        // silent.
        let mut sessions = agreement::values(image, broker_keys::BROKER_SESSION_TIMEOUT_MS.name);
        let acts_on_silence = may_sideline && sessions.next().is_none();
        let lags = agreement::values(image, broker_keys::REPLICA_LAG_TIME_MAX_MS.name)
            .filter_map(|(_, it)| it.parse().ok());
        let patience = Duration::from_millis(lags.max().unwrap_or(0));
        let ailments = picture.ailments(|id| image.ailment(id).is_some());
        let nodes: BTreeSet<_> = image
            .brokers()
            .iter()
            .map(|it| it.id)
            .chain(picture.observations.keys().copied())
            .chain(picture.live.clone())
            .collect_tree();
        let mut histories = std::mem::take(&mut self.histories);
        let mut slow = BTreeSet::new();
        self.sent.retain(|id, _| nodes.contains(id));
        for id in nodes {
            let broker = image.brokers().find(id);
            let sidelined = image.ailment(id);
            let key = (id, broker.map(|it| it.epoch));
            let history = self.histories.entry(key).or_insert_with(|| {
                histories
                    .remove(&key)
                    .unwrap_or_else(|| AilmentHistory::new(now))
            });
            let symptoms = Symptoms {
                ailment: ailments.get(&id).copied(),
                is_heard: picture.is_heard(id),
                sidelined,
            };
            let ailment = history.note(now, symptoms, patience);
            slow.extend((ailment == Some(Ailment::Slow)).then_some(id));
            let ailment = ailment.filter(|_| may_sideline);
            let settings = picture
                .observations
                .get(&id)
                .and_then(|it| it.settings.clone());
            let settings = settings.filter(|new| {
                image.has_node(id) && image.declared_settings().all(|it| it != (id, new))
            });
            let checkup = match (broker, settings) {
                (Some(it), _) if acts_on_silence && !it.is_fenced && picture.is_silent(id) => {
                    Checkup::Silent(id, it.epoch)
                }
                (_, Some(settings)) => Checkup::Settings(id, settings),
                // New partitions may have come to a sidelined broker, so this is repeated when the
                // metadata change.
                (Some(it), _) if ailment.or(sidelined).is_some() => {
                    Checkup::Health(id, it.epoch, ailment)
                }
                _ => continue,
            };
            let is_recorded = matches!(checkup, Checkup::Health(..)) && ailment == sidelined;
            self.send(checkups, id, checkup, image, is_recorded);
        }
        slow
    }

    fn send(
        &mut self,
        checkups: &Checkups,
        id: BrokerId,
        checkup: Checkup,
        image: &MetadataImage,
        is_recorded: bool,
    ) {
        let last = self.sent.get(&id).filter(|(last, ..)| *last == checkup);
        if last.is_some_and(|(_, version, task)| {
            !task.is_finished() || (is_recorded && *version == image.version())
        }) {
            return;
        }
        let broker = checkups.broker.clone();
        let command = Command::Checkup(checkup.clone());
        let before = image.ailment(id);
        let task = tokio::spawn(async move {
            // After a failure, the next diagnosis sends it again.
            drop(broker.admin.controller.submit(command).await);
            match (before, broker.metadata.load().ailment(id)) {
                (None, Some(ailment)) => {
                    tracing::warn!(broker = %id, ?ailment, "a broker is sidelined; see `ottla cluster health`");
                }
                (Some(_), None) => tracing::info!(broker = %id, "a broker is no longer sidelined"),
                _ => {}
            }
            tokio::time::sleep(REPEAT_AFTER).await;
        });
        self.sent.insert(id, (checkup, image.version(), task));
    }

    /// Sends the reports of all brokers in one command, because its result outdates the others.
    fn record_syncs(&mut self, checkups: &Checkups, picture: &Picture, image: &MetadataImage) {
        let version = image.version();
        let reports = picture
            .observations
            .iter()
            .filter(|(_, it)| it.synced_in == Some(version.0));
        let brokers: Vec<_> = reports.map(|(id, _)| *id).collect();
        let is_idle = self
            .recording_syncs
            .as_ref()
            .is_none_or(JoinHandle::is_finished);
        if brokers.is_empty() || !is_idle {
            return;
        }
        let broker = checkups.broker.clone();
        let command = Command::Checkup(Checkup::Synced(version, brokers));
        self.recording_syncs = Some(task::spawn(async move {
            // After a failure, a later diagnosis sends it again.
            drop(broker.admin.controller.submit(command).await);
            tokio::time::sleep(REPEAT_AFTER).await;
        }));
    }

    fn hand_over(
        &mut self,
        checkups: &Checkups,
        now: MonoMillis,
        picture: &Picture,
        image: &MetadataImage,
        slow: &BTreeSet<BrokerId>,
    ) {
        let brokers = image.brokers().iter().map(|it| it.id).collect_tree();
        // Operators get the cluster's problems from the controller, so an unreachable broker should
        // not be the controller.
        let is_sick = |id| {
            (slow.contains(&id) || image.ailment(id).is_some()) && checkups.may_sideline(image)
        };
        let better = picture.successor(checkups.broker.id, &brokers, is_sick);
        if let Some(to) = self.successor.note(now, better, BROKEN_FOR)
            && self.transfer.as_ref().is_none_or(JoinHandle::is_finished)
        {
            tracing::warn!(
                "handing the quorum's leadership to node {to}, which is in better contact with the brokers than this node"
            );
            let order = checkups.broker.admin.quorum.order(Order::Transfer {
                to: Some(node_id(to)),
            });
            self.transfer = Some(task::spawn(async {
                if let Err(error) = order.await {
                    tracing::info!(%error, "the transfer of the quorum's leadership was not confirmed");
                }
                tokio::time::sleep(10 * REPEAT_AFTER).await;
            }));
        }
    }

    fn problems(
        &mut self,
        now: MonoMillis,
        picture: &Picture,
        image: &MetadataImage,
        slow: &BTreeSet<BrokerId>,
    ) -> Vec<Problem> {
        let about = |code, id: BrokerId, state: &str| {
            Problem::new(code, format!("node {id} {state}")).affecting("node", [id])
        };
        let slow = slow.iter().filter(|id| image.ailment(**id).is_none());
        let mut found: Vec<_> = slow
            .map(|id| about(Code::NodeSlow, *id, "is far slower than the other nodes"))
            .collect();
        // Such a broker is fenced, so no operator's command asks it for its own problems.
        for (id, seen) in &picture.observations {
            if seen.is_forked {
                found.push(about(
                    Code::MetadataForked,
                    *id,
                    "runs, but holds committed metadata that the quorum's leader lacks",
                ));
            } else if seen.is_stale {
                found.push(about(
                    Code::MetadataStale,
                    *id,
                    "runs, but receives no metadata and refuses writes",
                ));
            }
        }
        let ports = [
            ("quorum", picture.breaks(|it| it.is_deaf)),
            ("inter-broker", picture.breaks(|it| it.is_closed)),
        ];
        for ((port, breaks), lasting) in ports.iter().zip(&mut self.broken_links) {
            found.extend(
                lasting
                    .note(now, breaks.first().map(|_| ()), BROKEN_FOR)
                    .map(|()| broken_links(port, breaks)),
            );
        }
        found
    }
}

fn broken_links(port: &str, breaks: &[Break]) -> Problem {
    let named = breaks
        .iter()
        .take(NAMED_LINKS_MAX)
        .map(|(from, to)| format!("from node {from} to node {to}"));
    let more = (breaks.len() > NAMED_LINKS_MAX).then(|| "on more links".to_owned());
    let message = format!(
        "connections to the {port} port fail {}, although these nodes run",
        named.chain(more).collect::<Vec<_>>().join(" and ")
    );
    Problem::new(Code::LinkBroken, message).affecting("node", suspects(breaks))
}
