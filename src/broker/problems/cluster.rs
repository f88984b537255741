//! The problems of the quorum and of the cluster as a whole.

use std::collections::BTreeSet;

use ottla_config::agreement::{self, Difference};
use ottla_metadata::image::Ailment;
use ottla_metadata::mirror::ReadOnly;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};
use ottla_raft::majority;
use ottla_telemetry::clock;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};

use crate::Broker;
use crate::control::members::{CONTROLLER_LIVENESS_TIMEOUT, awaited_voters, node_id};

/// The cluster-wide problems that the metadata show, such as fenced brokers. Only the controller
/// reports them.
pub(super) fn metadata_problems(image: &MetadataImage) -> Vec<Problem> {
    let fenced = image.brokers().iter().filter(|it| it.is_fenced);
    let fenced = fenced.map(|it| {
        Problem::new(
            Code::BrokerDown,
            format!("down or fenced: broker {}", it.id),
        )
        .affecting("broker", [it.id])
    });
    let leaderless = problem_for_matching_partitions(
        image,
        Code::PartitionLeaderless,
        "partitions without a leader",
        &|it| it.leader.is_none(),
    );
    let under_replicated = problem_for_matching_partitions(
        image,
        Code::PartitionUnderReplicated,
        "under-replicated partitions",
        &PartitionImage::is_under_replicated,
    );
    let sidelined = image.brokers().iter().filter_map(|it| {
        let reason = match image.ailment(it.id)? {
            Ailment::Unreachable => "other brokers could not reach it",
            Ailment::Isolated => "it could not reach other brokers",
            Ailment::Slow => "it has been far slower than the others",
        };
        let message = format!("broker {} is sidelined, because {reason}", it.id);
        let problem = Problem::new(Code::BrokerSidelined, message).affecting("broker", [it.id]);
        Some(if leads_replicated_partition(image, it.id) {
            problem.with_cure(
                "check the sidelined broker's network, processor, memory and disk, and do not \
                 restart it yet: it still leads partitions, and may have the only copy of records \
                 that it acknowledged with acks=1",
            )
        } else {
            problem
        })
    });
    let differences = agreement::differences(image).map(|it| differing_setting_problem(&it));
    fenced
        .chain(sidelined)
        .chain(leaderless)
        .chain(under_replicated)
        .chain(differences)
        .chain(missing_listeners(image))
        .chain(read_only_problem(image))
        .collect()
}

/// The fenced brokers that have stalled. Only the controller knows them, and such a broker may be
/// unable to report its own problems.
pub(super) fn stalled_broker_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let session = broker.config.controller.session_timeout;
    let stalls = broker.admin.controller.lock_stalls();
    let now = clock::mono();
    let brokers = image.brokers().iter();
    let stalled = brokers.filter(|it| it.is_fenced && stalls.has_stalled(now, session, it.id));
    let problems = stalled.map(|it| {
        let message = format!(
            "broker {} runs, but has asked to be fenced: its disk or a request thread hangs, or \
             it receives no metadata",
            it.id
        );
        Problem::new(Code::BrokerStalled, message).affecting("broker", [it.id])
    });
    problems.collect()
}

fn missing_listeners(image: &MetadataImage) -> impl Iterator<Item = Problem> {
    let running = || image.brokers().iter().filter(|it| !it.is_fenced);
    let mut names = BTreeSet::new();
    names.extend(
        running()
            .flat_map(|it| &it.endpoints)
            .map(|it| &it.listener),
    );
    names.into_iter().filter_map(move |name| {
        let lacking = running().filter(|broker| broker.endpoints.iter().all(|it| it.listener != *name));
        let ids: Vec<_> = lacking.map(|it| it.id).collect();
        let message = format!("the listener {name} is missing on broker {}, so its clients take that broker to be down", listed(&ids));
        (!ids.is_empty()).then(|| Problem::new(Code::ListenersDiffer, message).affecting("broker", ids))
    })
}

/// Reports a cluster that was made read-only and is not a standby (a mirrored copy of another
/// cluster). The usual cause is an interrupted switchover to another cluster.
fn read_only_problem(image: &MetadataImage) -> Option<Problem> {
    if image.read_only() != Some(ReadOnly::Ordered) {
        return None;
    }
    let message = "the cluster was made read-only and is no standby, so clients cannot change it";
    let brokers = image.brokers().iter().map(|it| it.id);
    Some(Problem::new(Code::ClusterReadOnly, message).affecting("broker", brokers))
}

/// Whether `broker` leads at least one partition that has more than one replica.
fn leads_replicated_partition(image: &MetadataImage, broker: BrokerId) -> bool {
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    partitions.any(|(_, it)| it.leader == Some(broker) && it.replicas.len() > 1)
}

fn differing_setting_problem(difference: &Difference<'_>) -> Problem {
    let shown = |value: &str| {
        if value.is_empty() {
            "no value".to_owned()
        } else {
            value.to_owned()
        }
    };
    let values = difference.values.iter().map(|(value, nodes)| {
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        format!("{} on node {}", shown(value), nodes.join(", "))
    });
    let used = match difference.used.as_deref() {
        None => String::new(),
        Some("") => "; until they agree, partitions on nodes of both kinds lose no records and \
            keep growing, unless their topic has a policy of its own"
            .to_owned(),
        Some(_) if difference.is_by_partition() => "; until they agree, each partition keeps as \
            much as any node with one of its replicas would"
            .to_owned(),
        Some(value) => format!("; until they agree, all use {value}"),
    };
    let message = format!(
        "the nodes differ in {}: {}{used}",
        difference.name,
        values.collect::<Vec<_>>().join(", but "),
    );
    Problem::new(Code::SettingsDiffer, message)
        .affecting("setting", [difference.name])
        .affecting("node", difference.deviating())
}

/// Returns a single problem that counts and names the partitions for which `is_affected` holds, or
/// `None` if there are none.
pub(super) fn problem_for_matching_partitions(
    image: &MetadataImage,
    code: Code,
    label: &str,
    is_affected: &dyn Fn(&PartitionImage) -> bool,
) -> Option<Problem> {
    let affected = || {
        image.topics().iter().flat_map(|topic| {
            let partitions = topic.partitions().filter(|(_, it)| is_affected(it));
            partitions.map(|(index, _)| (topic.name(), index))
        })
    };
    let count = affected().count();
    let names = affected().map(|(topic, index)| format!("{topic}-{index}"));
    (count > 0)
        .then(|| Problem::new(code, format!("{label}: {count}")).affecting("partition", names))
}

pub(super) fn quorum_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let quorum = broker.admin.quorum.metrics();
    let mut found = Vec::from_iter(broker.quorum_problem(image));
    if quorum.is_disk_full {
        let message =
            "the quorum's log has no space, so this node cannot store changes of the metadata";
        found.push(Problem::new(Code::QuorumDiskFull, message));
    }
    // Report each dedicated controller that is a voter and has stopped answering. Only the Raft
    // leader has this information. Brokers are skipped, because a broker that is down is already
    // reported as fenced.
    for (id, _) in image
        .nodes()
        .filter(|(id, node)| !node.is_broker && *id != broker.id)
    {
        let progress = quorum.replicas.get(&node_id(id));
        if quorum.voters.contains_key(&node_id(id))
            && progress.is_some_and(|it| {
                it.since_answer
                    .is_none_or(|since| since >= CONTROLLER_LIVENESS_TIMEOUT)
            })
        {
            let message = format!("controller {id} does not answer the quorum's leader");
            found.push(Problem::new(Code::ControllerDown, message).affecting("node", [id]));
        }
    }
    found
}

impl Broker {
    /// Returns a problem if this node has stale metadata, has no contact with the controller, or is
    /// still waiting to become a voter. A node with such a problem fails the readiness check.
    pub fn quorum_problem(&self, image: &MetadataImage) -> Option<Problem> {
        const NO_CONTACT_MESSAGE: &str = "no contact with the controller";
        if self.contact.is_stale() {
            let message = format!(
                "broker {} runs, but receives no metadata and refuses writes",
                self.id
            );
            return Some(Problem::new(Code::MetadataStale, message).affecting("broker", [self.id]));
        }
        let quorum = self.admin.quorum.metrics();
        if let Some(silent) = quorum.lost_majority() {
            let reason = majority::describe(self.id, &silent);
            return Some(Problem::new(
                Code::QuorumNoLeader,
                format!("{NO_CONTACT_MESSAGE}: {reason}"),
            ));
        }
        // Report the missing controller only after a whole session timeout without contact, so that
        // a normal election is not reported.
        if !self.has_controller() {
            return Some(Problem::new(Code::QuorumNoLeader, NO_CONTACT_MESSAGE));
        }
        // Report a problem if this node should be a voter but is not one yet, for example after its
        // disk was replaced. If an operator stopped another voter now, the quorum could lose its
        // majority.
        let is_awaited = awaited_voters(&quorum, image).contains(&self.id);
        is_awaited.then(|| Problem::new(Code::VoterAwaited, "no vote in the quorum yet"))
    }
}
