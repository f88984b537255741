//! Combines the brokers' responses into one view of the whole cluster.
//!
//! - If the quorum cannot be queried, it is shown as having no leader, and the rest of the view is
//!   still shown. An authorization failure is an error, however.
//! - The command also derives the errors from Kafka's own requests, so that it can judge older
//!   nodes, and a cluster without a controller.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::facts;
use ottla_cli_base::output::{Report, Table, joined, optional, printable};
use ottla_client::{Client, ClientError, Cluster, Metadata, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::problems::{Code, Listing, Problem, Severity};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use super::damage::Damage;
use super::disks::{self, BadDirectory};
use super::survival::Survival;
use crate::broker::liveness::UNREACHABLE;
use crate::queries::leaderless::{self, Leaderless};
use crate::queries::problems::{self, Reported};
use crate::quorum::{self, NoLeader, Quorum};
use crate::reassign;
use crate::topic::{MIN_INSYNC_REPLICAS, described, min_insync_replicas};

const HIDDEN_ERRORS: &str =
    "some problems concern topics or groups that you may not describe, so ask an administrator";

#[derive(Debug, Serialize)]
pub(super) struct View {
    pub(super) cluster_id: String,
    controller: Option<i32>,
    live_brokers: usize,
    fenced_brokers: usize,
    #[serde(flatten)]
    counts: Counts,
    quorum: Option<Quorum>,
    brokers: Vec<BrokerView>,
    /// Null if the quorum, or the rack of one of its voters, is unknown.
    survival: Option<Survival>,
    bad_directories: Vec<BadDirectory>,
    #[serde(flatten)]
    damage: Damage,
    /// What `ottla cluster health` would say.
    #[serde(flatten)]
    verdict: Verdict,
    #[serde(skip)]
    pub(super) reported: Reported,
    #[serde(skip)]
    leaderless: Vec<Leaderless>,
    /// Which voters are missing, if a former leader of the quorum has said so.
    #[serde(skip)]
    lost_majority: Option<String>,
    /// Whether the cluster is so new that not all of its founders have registered.
    #[serde(skip)]
    awaits_founders: bool,
}

/// The problems of a cluster. It is healthy if nothing is `missing`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Verdict {
    /// The errors as lines of text.
    pub(super) missing: Vec<String>,
    #[serde(flatten)]
    pub(super) listing: Listing,
    /// Whether the only thing that is missing is a permission of this user.
    #[serde(skip)]
    pub(super) is_unknown: bool,
}

impl Verdict {
    pub(super) fn add_error(&mut self, problem: Problem) {
        self.is_unknown = false;
        self.missing.push(problem.message.clone());
        self.listing.problems.insert(0, problem);
    }
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Counts {
    topics: usize,
    partitions: usize,
    under_replicated_partitions: usize,
    under_min_isr_partitions: usize,
    leaderless_partitions: usize,
    offline_replicas: usize,
    /// The partitions to which a move is adding replicas.
    #[serde(skip)]
    growing_partitions: Vec<String>,
}

#[derive(Debug, Serialize)]
struct BrokerView {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    fenced: bool,
    /// `live`, `fenced` or `unreachable`
    state: &'static str,
    controller: bool,
    /// Null if the broker does not report its release.
    release: Option<String>,
}

impl View {
    pub(super) fn has_live_broker_at(&self, address: &ottla_client::HostPort) -> bool {
        let address = address.to_string();
        let mut live = self.brokers.iter().filter(|it| !it.fenced);
        live.any(|it| format!("{}:{}", it.host, it.port) == address)
    }

    pub(super) async fn query(client: &mut Client) -> Result<Self> {
        // This comes first, so that the brokers include every founder that the level implies.
        let awaits_founders = ottla_cli_base::levels::awaits_first_level(client).await?;
        let mut cluster = client.cluster().await?;
        let mut metadata = client.metadata(Topics::All).await?;
        let mut lost_majority = None;
        let quorum = match quorum::query(client).await {
            Ok(quorum) => Some(quorum),
            Err(error) => {
                match error.downcast_ref() {
                    Some(ClientError::Refused {
                        code: ErrorCode::ClusterAuthorizationFailed,
                        ..
                    }) => return Err(error),
                    // A Kafka cluster with ZooKeeper has a controller but no quorum.
                    Some(ClientError::NoCommonVersion { .. }) => {}
                    _ => cluster.controller = None,
                }
                lost_majority = error.downcast().ok().and_then(|it: NoLeader| it.reason);
                None
            }
        };
        if quorum.is_some() {
            reassign::note_additions(client, &mut metadata).await;
        }
        let mut counts = Counts::of(&metadata);
        let minimums = minimums(client, &metadata).await?;
        counts.under_min_isr_partitions = under_min_isr(&metadata, &minimums);
        let survival = match &quorum {
            Some(quorum) => Survival::query(client, &cluster, quorum, &metadata, &minimums).await,
            None => None,
        };
        let mut live: Vec<i32> = cluster
            .brokers
            .iter()
            .filter(|broker| !broker.is_fenced)
            .map(|broker| broker.id)
            .collect();
        let has_controllers = quorum
            .as_ref()
            .is_some_and(Quorum::has_separate_controllers);
        let mut reported = Reported::query(client, &live, has_controllers).await;
        let leaderless = leaderless::query(client, &metadata, &reported).await?;
        let mut hanging = leaderless::unsafe_to_restart(&leaderless);
        // The metadata may have come from such a broker, and then do not show what waits for it.
        hanging.extend(reported.hanging().iter().filter(|id| live.contains(id)));
        reported.withdraw_advice_to_start(&hanging);
        // A broker that hangs would also delay every further request.
        live.retain(|id| !reported.unreachable.contains_key(id));
        metadata
            .brokers
            .retain(|id, _| !reported.unreachable.contains_key(id));
        let (bad_directories, damage) = tokio::join!(
            disks::query(client, &live),
            Damage::query(client, &metadata)
        );
        let mut view = Self {
            survival,
            bad_directories,
            damage,
            reported,
            leaderless,
            lost_majority,
            awaits_founders,
            ..Self::of(cluster, quorum, counts)
        };
        if view.controller.is_none() {
            view.doubt_silent_brokers();
        }
        Ok(Self {
            verdict: view.verdict(None),
            ..view
        })
    }

    pub(super) fn problems(&self) -> &[Problem] {
        &self.verdict.listing.problems
    }

    /// Only a controller fences brokers, so without one the metadata go on calling them live.
    fn doubt_silent_brokers(&mut self) {
        let silent = &self.reported.unreachable;
        for broker in self
            .brokers
            .iter_mut()
            .filter(|it| silent.contains_key(&it.id))
        {
            broker.state = UNREACHABLE;
            self.live_brokers -= 1;
        }
        self.reported.note_lack_of_controller();
    }

    /// Like [`Self::query`], and also asks the brokers that have answered for their releases.
    pub(super) async fn query_with_releases(client: &mut Client) -> Result<Self> {
        let mut view = Self::query(client).await?;
        let answering = view.ids(|it| view.reported.brokers.contains(&it.id));
        let mut releases = facts::releases(client, &answering).await;
        for broker in &mut view.brokers {
            broker.release = releases.remove(&broker.id);
        }
        Ok(view)
    }

    fn of(cluster: Cluster, quorum: Option<Quorum>, counts: Counts) -> Self {
        let fenced_brokers = cluster.brokers.iter().filter(|one| one.is_fenced).count();
        let controller = cluster.controller;
        let brokers = cluster.brokers.into_iter().map(|broker| BrokerView {
            state: broker.state(),
            id: broker.id,
            host: broker.host,
            port: broker.port,
            rack: broker.rack,
            fenced: broker.is_fenced,
            controller: controller == Some(broker.id),
            release: None,
        });
        let brokers: Vec<_> = brokers.collect();
        Self {
            cluster_id: cluster.id,
            controller,
            live_brokers: brokers.len() - fenced_brokers,
            fenced_brokers,
            counts,
            quorum,
            brokers,
            survival: None,
            bad_directories: Vec::new(),
            damage: Damage::default(),
            verdict: Verdict::default(),
            reported: Reported::default(),
            leaderless: Vec::new(),
            lost_majority: None,
            awaits_founders: false,
        }
    }

    /// `brokers` is the number of brokers that must be live. If it is `None`, all registered
    /// brokers must be live.
    pub(super) fn verdict(&self, brokers: Option<usize>) -> Verdict {
        let seen = self.seen(brokers);
        let seen_count = seen.len();
        let mut listing = self.reported.merged_with(seen);
        let mut missing = Vec::new();
        let has_enough = brokers.is_some_and(|it| self.live_brokers >= it);
        let mut hanging = Vec::from_iter(self.reported.hanging());
        hanging.retain(|id| self.brokers.iter().any(|it| it.id == *id && !it.fenced));
        let advice = self.advice_on_elections(&hanging);
        let mut codes = listing.problems.iter().map(Problem::known_code);
        let falls_behind = codes.any(|it| it == Some(Code::MoveFallsBehind));
        for (position, problem) in listing.problems.iter_mut().enumerate() {
            if has_enough && problem.known_code() == Some(Code::BrokerDown) {
                problem.severity = Severity::Warning;
            } else if position < seen_count {
                missing.push(problem.message.clone());
            } else if problem.severity == Severity::Error {
                let reporter = optional(problem.node.map(|id| format!(" (reported by node {id})")));
                missing.push(printable(&problem.message) + &reporter);
            }
            match problem.known_code() {
                Some(Code::PartitionLeaderless) if !advice.is_empty() => {
                    problem.cure = advice.join("; ");
                    missing.extend_from_slice(&advice);
                }
                // The usual cure is to wait.
                Some(Code::MoveUnfinished | Code::HealingPending) if falls_behind => {
                    Code::MoveFallsBehind.cure().clone_into(&mut problem.cure);
                }
                // The usual cure is a restart.
                Some(Code::ReplicaOffline) if !hanging.is_empty() => {
                    problem.cure = format!(
                        "check the disk that hangs on broker {}, and do not restart that broker; \
                         its replicas return when the disk responds",
                        joined(&hanging)
                    );
                }
                _ => {}
            }
        }
        let is_unknown = missing.is_empty() && listing.not_checked.iter().any(|it| it.hides_errors);
        if is_unknown {
            missing.push(HIDDEN_ERRORS.to_owned());
        }
        Verdict {
            missing,
            listing,
            is_unknown,
        }
    }

    /// Says what the partitions without a leader wait for. `hanging` are the live brokers that hang.
    fn advice_on_elections(&self, hanging: &[i32]) -> Vec<String> {
        if self.leaderless.is_empty() {
            return Vec::from_iter(leaderless::advice_on_hang(hanging));
        }
        let mut advice = leaderless::advice(&self.leaderless);
        let in_doubt = &self.damage.in_doubt;
        advice.extend(leaderless::advice_on_doubt(&self.leaderless, in_doubt));
        advice
    }

    /// The errors that this command can detect itself, without the problems that the nodes report.
    fn seen(&self, brokers: Option<usize>) -> Vec<Problem> {
        let of_ids = |code, label: &str, kind, ids: &[i32]| {
            let message = format!("{label} {}", joined(ids));
            (!ids.is_empty()).then(|| Problem::new(code, message).affecting(kind, ids))
        };
        // The cure for a broker that is down must not be applied to these.
        let hanging = leaderless::unsafe_to_restart(&self.leaderless);
        let fenced = self.ids(|broker| broker.fenced && !hanging.contains(&broker.id));
        let mut seen = Vec::from_iter(match brokers {
            Some(wanted) if self.live_brokers < wanted => {
                let message = format!("{} of {wanted} brokers are live", self.live_brokers);
                Some(Problem::new(Code::BrokerDown, message).affecting("broker", &fenced))
            }
            _ => of_ids(
                Code::BrokerDown,
                "down or fenced: broker",
                "broker",
                &fenced,
            ),
        });
        if self.awaits_founders && brokers.is_none() {
            let message = "the cluster is new, and not all nodes of --peers have registered yet";
            seen.push(Problem::new(Code::BrokerDown, message));
        }
        if let Some(quorum) = self.quorum.as_ref().filter(|it| it.leader().is_some()) {
            // Stopping another voter now could cost the majority.
            let waiting = quorum.awaited_voters(self.ids(|broker| !broker.fenced));
            let label = "without a vote in the metadata quorum yet: node";
            seen.extend(of_ids(Code::VoterAwaited, label, "node", &waiting));
            let label = "down or behind in the metadata quorum: controller";
            seen.extend(of_ids(
                Code::ControllerDown,
                label,
                "node",
                &quorum.absent_controllers(),
            ));
        } else if self.quorum.is_some() || self.controller.is_none() {
            let reason = optional(self.lost_majority.as_ref().map(|it| format!(": {it}")));
            seen.push(Problem::new(
                Code::QuorumNoLeader,
                format!("the metadata quorum has no leader{reason}"),
            ));
        }
        let counts = &self.counts;
        for (code, label, count) in [
            (
                Code::PartitionLeaderless,
                "partitions without a leader",
                counts.leaderless_partitions,
            ),
            (
                Code::PartitionUnderReplicated,
                "under-replicated partitions",
                counts.under_replicated_partitions,
            ),
        ] {
            seen.extend((count > 0).then(|| Problem::new(code, format!("{label}: {count}"))));
        }
        if !counts.growing_partitions.is_empty() {
            let names = &counts.growing_partitions;
            let message = format!("partitions with an unfinished move: {}", names.len());
            seen.push(Problem::new(Code::MoveUnfinished, message).affecting("partition", names));
        }
        seen.extend(self.bad_directories.iter().map(BadDirectory::problem));
        seen.extend(self.damage.problems());
        seen
    }

    /// The one-line summary for `--watch`. It omits lags and offsets, because they change
    /// constantly.
    pub(super) fn line(&self) -> String {
        let Counts {
            topics,
            partitions,
            under_replicated_partitions,
            under_min_isr_partitions,
            leaderless_partitions,
            offline_replicas,
            ..
        } = self.counts;
        let or_none = |text: String| {
            if text.is_empty() {
                "-".to_owned()
            } else {
                text
            }
        };
        let ids = |state| or_none(joined(&self.ids(|broker| broker.state == state)));
        let leader = self.quorum.as_ref().and_then(Quorum::leader);
        let voters = self.quorum.as_ref().map(|quorum| joined(&quorum.voters()));
        let absent = self.quorum.as_ref().map(Quorum::absent_controllers);
        let absent = absent.filter(|ids| !ids.is_empty());
        let absent = optional(absent.map(|ids| format!(" absent-controllers={}", joined(&ids))));
        let problems = self.verdict.listing.problems.iter();
        let codes: BTreeSet<_> = problems
            .filter(|it| it.severity != Severity::Notice)
            .map(|it| printable(&it.code))
            .collect_tree();
        let codes = optional(
            (!codes.is_empty()).then(|| format!(" problems={}", joined(&Vec::from_iter(codes)))),
        );
        format!(
            "live={} fenced={} controller={} quorum-leader={} voters={} topics={topics} partitions={partitions} \
             under-replicated={under_replicated_partitions} under-min-isr={under_min_isr_partitions} \
             leaderless={leaderless_partitions} offline={offline_replicas} bad-directories={} damaged={}{absent}{codes}",
            ids("live"),
            ids("fenced"),
            or_none(optional(self.controller)),
            or_none(optional(leader)),
            or_none(optional(voters)),
            self.bad_directories.len(),
            self.damage.damaged_replicas.len(),
        )
    }

    fn ids(&self, is_wanted: impl Fn(&BrokerView) -> bool) -> Vec<i32> {
        let wanted = self.brokers.iter().filter(|broker| is_wanted(broker));
        wanted.map(|broker| broker.id).collect()
    }
}

impl Counts {
    fn of(metadata: &Metadata) -> Self {
        let partitions = || metadata.partitions();
        let growing = metadata.topics.iter().flat_map(|(name, topic)| {
            let growing = topic
                .partitions
                .iter()
                .filter(|(_, it)| !it.adding.is_empty());
            growing.map(move |(index, _)| format!("{name}-{index}"))
        });
        Self {
            topics: metadata.topics.len(),
            partitions: partitions().count(),
            under_replicated_partitions: partitions()
                .filter(|one| one.is_under_replicated())
                .count(),
            under_min_isr_partitions: 0,
            leaderless_partitions: partitions().filter(|one| one.leader.is_none()).count(),
            offline_replicas: partitions().map(|one| one.offline.len()).sum(),
            growing_partitions: growing.collect(),
        }
    }
}

/// Each topic's `min.insync.replicas`, or `None` if the user may not read it. Omits a topic that was
/// deleted in the meantime, and therefore has no settings.
async fn minimums(
    client: &mut Client,
    metadata: &Metadata,
) -> Result<BTreeMap<String, Option<usize>>> {
    let names: Vec<_> = metadata.topics.keys().cloned().collect();
    let settings = described(client, &names, Some(&[MIN_INSYNC_REPLICAS])).await?;
    let minimums = settings
        .into_iter()
        .map(|(name, it)| (name, it.ok().and_then(|it| min_insync_replicas(&it))));
    Ok(minimums.collect_tree())
}

fn under_min_isr(metadata: &Metadata, minimums: &BTreeMap<String, Option<usize>>) -> usize {
    let under = minimums.iter().map(|(name, &min_isr)| {
        let partitions = metadata.topics.get(name).map(|topic| &topic.partitions);
        let partitions = partitions.into_iter().flat_map(|all| all.values());
        partitions
            .filter(|one| one.is_under_min_isr(min_isr))
            .count()
    });
    under.sum()
}

impl Report for View {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut cluster = Table::new(&["CLUSTER", "CONTROLLER", "LIVE", "FENCED", "TOPICS"]);
        cluster.row([
            &self.cluster_id,
            &optional(self.controller),
            &self.live_brokers,
            &self.fenced_brokers,
            &self.counts.topics,
        ]);
        cluster.write(out)?;
        writeln!(out)?;
        let mut partitions = Table::new(&[
            "PARTITIONS",
            "UNDER-REPLICATED",
            "UNDER-MIN-ISR",
            "LEADERLESS",
            "OFFLINE-REPLICAS",
        ]);
        partitions.row([
            &self.counts.partitions,
            &self.counts.under_replicated_partitions,
            &self.counts.under_min_isr_partitions,
            &self.counts.leaderless_partitions,
            &self.counts.offline_replicas,
        ]);
        partitions.write(out)?;
        writeln!(out)?;
        let quorum = self.quorum.as_ref();
        let mut members = Table::new(&["QUORUM-LEADER", "TERM", "VOTERS", "LAG-MAX"]);
        members.row([
            &optional(quorum.and_then(Quorum::leader)),
            &optional(quorum.map(Quorum::term)),
            &optional(quorum.map(|quorum| joined(&quorum.voters()))),
            &optional(quorum.and_then(Quorum::lag_max)),
        ]);
        members.write(out)?;
        writeln!(out)?;
        let mut brokers = Table::new(&[
            "BROKER",
            "HOST",
            "PORT",
            "RACK",
            "STATE",
            "CONTROLLER",
            "RELEASE",
        ]);
        for broker in &self.brokers {
            brokers.row([
                &broker.id,
                &broker.host,
                &broker.port,
                &optional(broker.rack.as_ref()),
                &broker.state,
                &if broker.controller { "yes" } else { "no" },
                &optional(broker.release.as_ref()),
            ]);
        }
        brokers.write(out)?;
        if let Some(survival) = &self.survival {
            writeln!(out)?;
            survival.write_table(out)?;
        }
        let problems = problems::lines(&self.verdict.listing);
        if !problems.is_empty() {
            writeln!(out, "\n{}", problems.join("\n"))?;
        }
        self.damage.write_table(out)?;
        if self.bad_directories.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        let mut directories = Table::new(&["BROKER", "DIRECTORY", "STATE"]);
        for bad in &self.bad_directories {
            directories.row([&bad.broker, &bad.path, &bad.state.word()]);
        }
        directories.write(out)
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::Member;

    use super::*;

    fn broker(id: i32, is_fenced: bool) -> Member {
        Member {
            id,
            host: "h".to_owned(),
            port: 1,
            rack: None,
            is_fenced,
        }
    }

    fn view(fenced: bool, leader: Option<i32>, counts: Counts) -> View {
        let cluster = Cluster {
            id: "c".to_owned(),
            controller: leader,
            brokers: vec![broker(1, false), broker(2, fenced)],
        };
        View::of(cluster, Some(Quorum::led_by(leader)), counts)
    }

    #[test]
    fn a_new_cluster_waits_for_its_founders_unless_the_brokers_are_counted() {
        let view = View {
            awaits_founders: true,
            ..view(false, Some(1), Counts::default())
        };
        assert!(view.verdict(None).missing[0].contains("have registered yet"));
        assert!(view.verdict(Some(2)).missing.is_empty());
    }

    #[test]
    fn a_healthy_cluster_lacks_nothing() {
        assert!(
            view(false, Some(1), Counts::default())
                .verdict(None)
                .missing
                .is_empty()
        );
        assert!(
            view(false, Some(1), Counts::default())
                .verdict(Some(2))
                .missing
                .is_empty()
        );
    }

    #[test]
    fn everything_that_is_missing_is_named() {
        let counts = Counts {
            leaderless_partitions: 3,
            under_replicated_partitions: 4,
            ..Counts::default()
        };
        let missing = view(true, None, counts).verdict(None).missing.join("; ");
        assert_eq!(
            missing,
            "down or fenced: broker 2; the metadata quorum has no leader; partitions without a leader: 3; \
             under-replicated partitions: 4"
        );
    }

    /// The cluster must not count as healthy while a full disk refuses every produce request.
    #[test]
    fn a_directory_that_takes_no_writes_is_named() {
        let mut view = view(false, Some(1), Counts::default());
        view.bad_directories = vec![BadDirectory {
            broker: 2,
            path: "/data".to_owned(),
            state: disks::State::Full,
        }];
        assert!(view.verdict(None).missing[0].starts_with("the disk of /data on broker 2 is full"));
    }

    /// A replaced node serves clients before it has its vote. If the cluster counted as healthy
    /// then, an operator who replaced the next node would lose the quorum.
    #[test]
    fn a_node_that_has_no_vote_yet_is_waited_for() {
        let mut view = view(false, Some(1), Counts::default());
        view.brokers[1].id = 3;
        assert_eq!(
            view.verdict(None).missing,
            ["without a vote in the metadata quorum yet: node 3"]
        );
    }

    #[test]
    fn a_number_of_brokers_stands_in_for_all_of_them() {
        let view = view(true, Some(1), Counts::default());
        assert!(view.verdict(Some(1)).missing.is_empty());
        assert_eq!(view.verdict(Some(3)).missing, ["1 of 3 brokers are live"]);
    }
}
