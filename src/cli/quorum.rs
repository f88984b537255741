//! `ottla quorum`: shows the leader of the metadata quorum, and the role and the lag of each
//! member.

mod change;
pub(crate) mod recover;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, optional, print, printable};
use ottla_cli_base::value::rfc3339;
use ottla_client::{Answer, Client, ClientError, Cluster};
use ottla_raft::majority;
use ottla_raft::members::is_vote_due;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_nodes::{DescribeNodesRequest, DescribeNodesResponse};
use ottla_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, ReplicaState,
    RequestedPartitionData, RequestedTopicData,
};
use serde::Serialize;

use super::topic::topic_id;

/// The topic name of the quorum's log in Kafka's protocol.
const METADATA_TOPIC: &str = "__cluster_metadata";

const LEADER: &str = "leader";
const VOTER: &str = "voter";
const OBSERVER: &str = "observer";

const BROKER: &str = "broker";
const CONTROLLER: &str = "controller";

/// A voter that has not answered the leader for this long has missed several heartbeats.
const SILENT_AFTER_MS: i64 = 1000;
/// A voter that lacks more entries than this is still catching up.
const LAG_MAX: i64 = 100;

/// The node that was asked knows of no leader that a majority of the voters confirms.
#[derive(Debug, thiserror::Error)]
#[error("the metadata quorum has no leader now: {}", .reason.as_deref().unwrap_or(USUAL_REASON))]
pub(super) struct NoLeader {
    /// Which voters are missing, if the former leader has answered.
    pub(super) reason: Option<String>,
}

const USUAL_REASON: &str = "more than half of its voters must run and reach each other; \
    `ottla cluster status` shows which nodes are running";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Show the leader, the voters and the observers
    Status(Options),
    /// Make an observer a voter
    #[command(
        after_help = "The node must be running, have the role `controller`, and have caught up."
    )]
    Add(change::Voter),
    /// Make a voter an observer
    #[command(
        after_help = "The node keeps running, and stays an observer until you add it again. A leader hands over first. The \
        change is refused if the voters that answer would not be a majority afterwards."
    )]
    Remove(change::Voter),
    /// Hand the leadership to another voter
    Transfer(change::Transfer),
    /// Recover from a lost majority or a damaged quorum log, on a stopped node
    ///
    /// Stop all nodes, and run this on the surviving node that has the newest metadata, with the
    /// flags that start that node. It becomes the only voter of a new quorum. Changes and records
    /// that only the lost nodes had are gone, so begin with --dry-run. Other nodes that still have
    /// data then need --rejoin. docs/recovery.md describes the procedure.
    Recover(Box<recover::Options>),
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

/// The members of the metadata quorum, as its leader knows them.
#[derive(Debug, Serialize)]
pub(super) struct Quorum {
    leader: Option<i32>,
    term: i32,
    high_watermark: i64,
    members: Vec<Member>,
    /// The nodes that are about to get a vote. Older releases and Kafka do not report them.
    #[serde(skip)]
    awaited_voters: Option<Vec<i32>>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: i32,
    directory_id: Option<String>,
    /// `leader`, `voter` or `observer`
    role: &'static str,
    /// The values of `process.roles`. Older releases and Kafka do not report them.
    process_roles: Option<Vec<&'static str>>,
    log_end_offset: Option<i64>,
    lag: Option<i64>,
    last_fetch_ms: Option<i64>,
    last_caught_up_ms: Option<i64>,
    /// Whether it has not answered the leader for several heartbeats.
    silent: bool,
    address: Option<String>,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Status(Options { reporting }) => {
            let quorum = query(&mut reporting.connect.client()?).await?;
            print(&quorum, reporting.format())
        }
        Command::Add(options) => change::add(options).await,
        Command::Remove(options) => change::remove(options).await,
        Command::Transfer(options) => change::transfer(options).await,
        Command::Recover(_) => {
            bail!("this command cannot run inside another process: run it with the `ottla` program")
        }
    }
}

/// Describes the quorum. Whichever broker receives the request, the answer comes from the quorum's
/// leader.
pub(super) async fn query(client: &mut Client) -> Result<Quorum> {
    let (mut quorum, _) = describe(client).await?;
    let node_ids = quorum.members.iter().map(|one| one.id).collect();
    match client.call_any(&DescribeNodesRequest { node_ids }).await {
        Ok(answer) => {
            let nodes = answer.decode()?;
            if nodes.error_code == ErrorCode::NotLeaderOrFollower {
                bail!(NoLeader { reason: None });
            }
            answer.check(nodes.error_code)?;
            quorum.add_roles(nodes);
        }
        Err(ClientError::NoCommonVersion { .. }) => {}
        // A proxy that knows only Kafka's requests hangs up at this one.
        Err(ClientError::Closed { .. }) => quorum.infer_controllers(&client.cluster().await?),
        Err(error) => return Err(error.into()),
    }
    Ok(quorum)
}

/// The quorum without the roles of its members, and the response that it was read from.
async fn describe(client: &mut Client) -> Result<(Quorum, Answer<DescribeQuorumRequest<'static>>)> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestedTopicData {
            topic_name: METADATA_TOPIC.into(),
            partitions: vec![RequestedPartitionData::default()],
        }],
    };
    let answer = client.call_any(&request).await?;
    let quorum = answer.decode()?;
    if quorum.error_code == ErrorCode::NotLeaderOrFollower {
        let told = quorum.error_message.as_deref();
        let reason = told.filter(|text| !text.is_empty() && *text != quorum.error_code.message());
        bail!(NoLeader {
            reason: reason.map(printable)
        });
    }
    answer.check(quorum.error_code)?;
    let partitions = quorum.topics.first().map(|topic| &topic.partitions);
    let Some(partition) = partitions.and_then(|partitions| partitions.first()) else {
        bail!("the broker's response does not describe the metadata quorum");
    };
    answer.check(partition.error_code)?;
    let quorum = Quorum::of(&quorum, partition);
    if let reason @ Some(_) = quorum.lost_majority() {
        bail!(NoLeader { reason });
    }
    Ok((quorum, answer))
}

impl Quorum {
    pub(super) fn leader(&self) -> Option<i32> {
        self.leader
    }

    pub(super) fn term(&self) -> i32 {
        self.term
    }

    pub(super) fn voters(&self) -> Vec<i32> {
        let voters = self.members.iter().filter(|one| one.role != OBSERVER);
        voters.map(|one| one.id).collect()
    }

    /// The nodes that are about to get a vote. If the cluster does not report them, each of its
    /// `live` brokers is a candidate.
    pub(super) fn awaited_voters(&self, mut live: Vec<i32>) -> Vec<i32> {
        if let Some(awaited) = &self.awaited_voters {
            return awaited.clone();
        }
        let voters = self.voters();
        live.retain(|id| !voters.contains(id));
        if !is_vote_due(voters.len(), live.len()) {
            live.clear();
        }
        live
    }

    pub(super) fn has_separate_controllers(&self) -> bool {
        self.members.iter().any(Member::is_only_controller)
    }

    /// The voters that are not brokers and are down or far behind. Nothing else shows that, because
    /// only brokers are fenced.
    pub(super) fn absent_controllers(&self) -> Vec<i32> {
        let silent = self.members.iter().filter(|one| {
            one.role == VOTER
                && one.is_only_controller()
                && (one.silent || one.lag.is_none_or(|lag| lag > LAG_MAX))
        });
        silent.map(|one| one.id).collect()
    }

    pub(super) fn answering_voters(&self) -> Vec<i32> {
        let voters = self.members.iter().filter(|one| one.role != OBSERVER);
        voters.filter(|one| !one.silent).map(|one| one.id).collect()
    }

    fn add_roles(&mut self, described: DescribeNodesResponse) {
        for member in &mut self.members {
            let node = described.nodes.iter().find(|one| one.node_id == member.id);
            member.process_roles = node.map(|node| {
                let roles = [
                    node.is_broker.then_some(BROKER),
                    node.is_controller.then_some(CONTROLLER),
                ];
                roles.into_iter().flatten().collect()
            });
        }
        self.awaited_voters = Some(described.awaited_voters);
    }

    /// Takes each voter that is not registered as a broker for a separate controller.
    fn infer_controllers(&mut self, cluster: &Cluster) {
        for member in &mut self.members {
            let is_broker = cluster.brokers.iter().any(|it| it.id == member.id);
            if member.role != OBSERVER && !is_broker {
                member.process_roles = Some(vec![CONTROLLER]);
            }
        }
    }

    /// The lag of the slowest voter, among those whose lag the leader knows.
    pub(super) fn lag_max(&self) -> Option<i64> {
        let voters = self.members.iter().filter(|one| one.role != OBSERVER);
        voters.filter_map(|one| one.lag).max()
    }

    /// Describes the missing voters if the leader has lost its majority. A node of an older release
    /// still answers as the leader in that case. The leader's own entry supplies the current time
    /// on its clock.
    fn lost_majority(&self) -> Option<String> {
        let silent = self.missing_among(&self.voters())?;
        Some(majority::describe(self.leader?, &silent))
    }

    /// Returns the `voters` that do not respond to the leader, or `None` if a majority of them
    /// does.
    fn missing_among(&self, voters: &[i32]) -> Option<Vec<i32>> {
        let leader = self.members.iter().find(|one| one.role == LEADER)?;
        let now = leader.last_fetch_ms?;
        let since =
            |then: i64| Duration::from_millis(now.saturating_sub(then).try_into().unwrap_or(0));
        let voters = self.members.iter().filter(|one| voters.contains(&one.id));
        majority::missing(voters.map(|one| (one.id, one.last_fetch_ms.map(since))))
    }

    fn of(quorum: &DescribeQuorumResponse<'_>, partition: &PartitionData<'_>) -> Self {
        let leader = Some(partition.leader_id).filter(|id| *id >= 0);
        let voters = partition.current_voters.iter().map(|one| (one, VOTER));
        let observers = partition.observers.iter().map(|one| (one, OBSERVER));
        let end = partition
            .current_voters
            .iter()
            .find(|one| Some(one.replica_id) == leader)
            .map(|one| one.log_end_offset);
        let members = voters.chain(observers).map(|(one, role)| {
            let role = if Some(one.replica_id) == leader {
                LEADER
            } else {
                role
            };
            Member::of(one, role, end, address_of(quorum, one.replica_id))
        });
        let mut members: Vec<_> = members.collect();
        let now = members
            .iter()
            .find(|one| one.role == LEADER)
            .and_then(|it| it.last_fetch_ms);
        for member in &mut members {
            // An observer that has everything gets fewer heartbeats.
            let patience = if member.role == OBSERVER {
                3 * SILENT_AFTER_MS
            } else {
                SILENT_AFTER_MS
            };
            member.silent = member.last_fetch_ms < now.map(|now| now - patience);
        }
        Self {
            leader,
            term: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            members,
            awaited_voters: None,
        }
    }
}

impl Member {
    fn is_only_controller(&self) -> bool {
        self.process_roles.as_deref() == Some(&[CONTROLLER])
    }

    fn of(
        state: &ReplicaState,
        role: &'static str,
        leader_end: Option<i64>,
        address: Option<String>,
    ) -> Self {
        let known = |value: i64| Some(value).filter(|value| *value >= 0);
        let end = known(state.log_end_offset);
        let directory = Some(state.replica_directory_id).filter(|id| !id.is_nil());
        Self {
            id: state.replica_id,
            directory_id: directory.map(topic_id),
            role,
            process_roles: None,
            log_end_offset: end,
            lag: leader_end
                .zip(end)
                .map(|(leader, end)| leader.saturating_sub(end).max(0)),
            last_fetch_ms: known(state.last_fetch_timestamp),
            last_caught_up_ms: known(state.last_caught_up_timestamp),
            silent: false,
            address,
        }
    }
}

fn address_of(quorum: &DescribeQuorumResponse<'_>, id: i32) -> Option<String> {
    let node = quorum.nodes.iter().find(|node| node.node_id == id)?;
    let listener = node.listeners.first()?;
    Some(format!("{}:{}", listener.host, listener.port))
}

impl Report for Quorum {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut quorum = Table::new(&["LEADER", "TERM", "HIGH-WATERMARK"]);
        quorum.row([&optional(self.leader), &self.term, &self.high_watermark]);
        quorum.write(out)?;
        writeln!(out)?;
        let mut members = Table::new(&[
            "NODE",
            "ROLE",
            "LOG-END",
            "LAG",
            "LAST-FETCH",
            "LAST-CAUGHT-UP",
            "DIRECTORY",
            "ADDRESS",
            "PROCESS-ROLES",
        ]);
        for member in &self.members {
            members.row([
                &member.id,
                &member.role,
                &optional(member.log_end_offset),
                &optional(member.lag),
                &optional(member.last_fetch_ms.map(rfc3339)),
                &optional(member.last_caught_up_ms.map(rfc3339)),
                &optional(member.directory_id.as_ref()),
                &optional(member.address.as_ref()),
                &optional(member.process_roles.as_ref().map(|it| it.join(","))),
            ]);
        }
        members.write(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Quorum {
        /// A quorum of the nodes 1 and 2.
        pub(crate) fn led_by(leader: Option<i32>) -> Self {
            let partition = PartitionData {
                leader_id: leader.unwrap_or(-1),
                leader_epoch: 1,
                current_voters: vec![state(1, 0), state(2, 0)],
                ..PartitionData::default()
            };
            Self::of(&DescribeQuorumResponse::default(), &partition)
        }
    }

    fn state(id: i32, end: i64) -> ReplicaState {
        ReplicaState {
            replica_id: id,
            log_end_offset: end,
            ..ReplicaState::default()
        }
    }

    /// A node of an older release answers as the leader although two of three voters are dead.
    #[test]
    fn a_leader_whose_voters_have_been_silent_has_lost_its_majority() {
        let heard_at = |times: [i64; 3]| {
            let voters = (1..)
                .zip(times)
                .map(|(id, last_fetch_timestamp)| ReplicaState {
                    last_fetch_timestamp,
                    ..state(id, 0)
                });
            let partition = PartitionData {
                leader_id: 1,
                current_voters: voters.collect(),
                ..PartitionData::default()
            };
            Quorum::of(&DescribeQuorumResponse::default(), &partition).lost_majority()
        };
        assert_eq!(heard_at([60_000, 59_900, -1]), None);
        let reason = heard_at([60_000, 45_000, -1]).unwrap();
        assert!(reason.contains("from node 2 and node 3."), "{reason}");
        // Version 0 of the response has no times.
        assert_eq!(heard_at([-1; 3]), None);
    }

    #[test]
    fn lags_are_counted_from_the_leaders_end_and_observers_hold_nobody_up() {
        let partition = PartitionData {
            leader_id: 2,
            current_voters: vec![state(1, 7), state(2, 9), state(3, -1)],
            observers: vec![state(4, 0)],
            ..PartitionData::default()
        };
        let quorum = Quorum::of(&DescribeQuorumResponse::default(), &partition);
        let members = quorum.members.iter().map(|one| (one.role, one.lag));
        let expected = [
            (VOTER, Some(2)),
            (LEADER, Some(0)),
            (VOTER, None),
            (OBSERVER, Some(9)),
        ];
        assert_eq!(members.collect::<Vec<_>>(), expected);
        assert_eq!(
            (quorum.voters(), quorum.lag_max()),
            (vec![1, 2, 3], Some(2))
        );
    }
}
