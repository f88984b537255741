//! The problems of the quorum and of the cluster as a whole.

use ottla_metadata::{MetadataImage, PartitionImage};
use ottla_raft::majority;
use ottla_telemetry::problems::{Code, Problem};

use crate::Broker;
use crate::members::{RUNNING_FOR, awaited_voters, node_id};

/// What the controller reports about brokers and partitions.
pub(super) fn of_metadata(image: &MetadataImage) -> Vec<Problem> {
    let fenced = image.brokers().iter().filter(|it| it.is_fenced);
    let fenced = fenced.map(|it| {
        Problem::new(Code::BrokerDown, format!("fenced: broker {}", it.id))
            .affecting("broker", [it.id])
    });
    let leaderless = of_partitions(
        image,
        Code::PartitionLeaderless,
        "partitions without a leader",
        &|it| it.leader.is_none(),
    );
    let under_replicated = of_partitions(
        image,
        Code::PartitionUnderReplicated,
        "under-replicated partitions",
        &PartitionImage::is_under_replicated,
    );
    fenced.chain(leaderless).chain(under_replicated).collect()
}

/// One problem about all affected partitions, if there are any.
pub(super) fn of_partitions(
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

pub(super) fn of_quorum(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let quorum = broker.admin.quorum.metrics();
    let mut found = Vec::from_iter(broker.quorum_problem(image));
    if quorum.is_disk_full {
        let message =
            "the quorum's log has no space, so this node cannot store changes of the metadata";
        found.push(Problem::new(Code::QuorumDiskFull, message));
    }
    // Only the leader has the voters' answers. A broker that is down is fenced, so it needs no second report.
    for (id, _) in image
        .nodes()
        .filter(|(id, node)| !node.is_broker && *id != broker.id)
    {
        let progress = quorum.replicas.get(&node_id(id));
        if quorum.voters.contains_key(&node_id(id))
            && progress.is_some_and(|it| it.since_answer.is_none_or(|since| since >= RUNNING_FOR))
        {
            let message = format!("controller {id} does not answer the quorum's leader");
            found.push(Problem::new(Code::ControllerDown, message).affecting("node", [id]));
        }
    }
    found
}

impl Broker {
    /// Why the quorum cannot rely on this node, if it cannot. Such a node is not ready.
    pub fn quorum_problem(&self, image: &MetadataImage) -> Option<Problem> {
        const NO_CONTACT: &str = "no contact with the controller";
        let quorum = self.admin.quorum.metrics();
        if let Some(silent) = quorum.lost_majority() {
            let reason = majority::describe(self.id, &silent);
            return Some(Problem::new(
                Code::QuorumNoLeader,
                format!("{NO_CONTACT}: {reason}"),
            ));
        }
        // An election is too short to count, so a node without a leader has no problem for as long as its session lasts.
        if !self.has_controller() {
            return Some(Problem::new(Code::QuorumNoLeader, NO_CONTACT));
        }
        // A node with a new disk serves before it votes. Stopping another voter until then may cost the majority.
        let is_awaited = awaited_voters(&quorum, image).contains(&self.id);
        is_awaited.then(|| Problem::new(Code::VoterAwaited, "no vote in the quorum yet"))
    }
}
