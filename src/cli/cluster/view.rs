//! What the brokers say of the whole cluster, put together.
//!
//! - A quorum that can't be asked is one without a leader: the rest is shown all the same. Being denied the
//!   question is an error.
//! - The rules of what is missing are here and nowhere else.

use std::io::{self, Write};

use anyhow::Result;
use ottla_client::{Client, ClientError, Cluster, Metadata, Topics};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use super::damage::Damage;
use super::disks::{self, BadDirectory};
use crate::leaderless::{self, Leaderless};
use crate::output::{Report, Table, joined, optional};
use crate::quorum::{self, NoLeader, Quorum};
use crate::reassign;
use crate::topic::{MIN_INSYNC_REPLICAS, min_insync_replicas, settings};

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
    bad_directories: Vec<BadDirectory>,
    #[serde(flatten)]
    damage: Damage,
    /// What `ottla cluster health` would say.
    missing: Vec<String>,
    #[serde(skip)]
    leaderless: Vec<Leaderless>,
    /// Which voters are missing, if a former leader of the quorum has said so.
    #[serde(skip)]
    lost_majority: Option<String>,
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
    growing_partitions: usize,
}

#[derive(Debug, Serialize)]
struct BrokerView {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    fenced: bool,
    controller: bool,
}

impl View {
    pub(super) fn has_live_broker_at(&self, address: &ottla_client::HostPort) -> bool {
        let address = address.to_string();
        let mut live = self.brokers.iter().filter(|it| !it.fenced);
        live.any(|it| format!("{}:{}", it.host, it.port) == address)
    }

    pub(super) async fn ask(client: &mut Client) -> Result<Self> {
        let mut cluster = client.cluster().await?;
        let mut metadata = client.metadata(Topics::All).await?;
        let mut lost_majority = None;
        let quorum = match quorum::ask(client).await {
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
        counts.under_min_isr_partitions = under_min_isr(client, &metadata).await?;
        let live: Vec<i32> = cluster
            .brokers
            .iter()
            .filter(|broker| !broker.is_fenced)
            .map(|broker| broker.id)
            .collect();
        // A broker that hangs delays both questions, so they are asked at the same time.
        let (bad_directories, damage) =
            tokio::join!(disks::ask(client, &live), Damage::ask(client, &metadata));
        let view = Self {
            bad_directories,
            damage,
            leaderless: leaderless::ask(client, &metadata).await?,
            lost_majority,
            ..Self::of(cluster, quorum, counts)
        };
        Ok(Self {
            missing: view.missing(None),
            ..view
        })
    }

    fn of(cluster: Cluster, quorum: Option<Quorum>, counts: Counts) -> Self {
        let fenced_brokers = cluster.brokers.iter().filter(|one| one.is_fenced).count();
        let controller = cluster.controller;
        let brokers = cluster.brokers.into_iter().map(|broker| BrokerView {
            id: broker.id,
            host: broker.host,
            port: broker.port,
            rack: broker.rack,
            fenced: broker.is_fenced,
            controller: controller == Some(broker.id),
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
            bad_directories: Vec::new(),
            damage: Damage::default(),
            missing: Vec::new(),
            leaderless: Vec::new(),
            lost_majority: None,
        }
    }

    /// What a healthy cluster has and this one lacks. `brokers` is how many must be live; without it,
    /// all that are registered.
    pub(super) fn missing(&self, brokers: Option<usize>) -> Vec<String> {
        let mut missing = Vec::new();
        let fenced = self.ids(|broker| broker.fenced);
        match brokers {
            Some(wanted) if self.live_brokers < wanted => {
                missing.push(format!(
                    "{} of {wanted} brokers are live",
                    self.live_brokers
                ));
            }
            None if !fenced.is_empty() => {
                missing.push(format!("fenced: broker {}", joined(&fenced)));
            }
            _ => {}
        }
        match self
            .quorum
            .as_ref()
            .filter(|quorum| quorum.leader().is_some())
        {
            Some(quorum) => {
                // Who stops another voter now may take the majority with it.
                let waiting = quorum.awaited_voters(self.ids(|broker| !broker.fenced));
                if !waiting.is_empty() {
                    let waiting = joined(&waiting);
                    missing.push(format!(
                        "without a vote in the metadata quorum yet: node {waiting}"
                    ));
                }
                let absent = quorum.absent_controllers();
                if !absent.is_empty() {
                    missing.push(format!(
                        "down or behind in the metadata quorum: controller {}",
                        joined(&absent)
                    ));
                }
            }
            None => missing.push(match &self.lost_majority {
                Some(reason) => format!("the metadata quorum has no leader: {reason}"),
                None => "the metadata quorum has no leader".to_owned(),
            }),
        }
        let Counts {
            leaderless_partitions: leaderless,
            under_replicated_partitions: under_replicated,
            growing_partitions: growing,
            ..
        } = self.counts;
        if leaderless > 0 {
            missing.push(format!("partitions without a leader: {leaderless}"));
        }
        missing.extend(leaderless::advice(&self.leaderless));
        if under_replicated > 0 {
            missing.push(format!("under-replicated partitions: {under_replicated}"));
        }
        if growing > 0 {
            missing.push(format!("partitions with an unfinished move: {growing}"));
        }
        missing.extend(self.bad_directories.iter().map(ToString::to_string));
        missing.extend(self.damage.missing());
        missing
    }

    /// One line of what a watcher wants to hear of; lags and offsets, which always change, are not in it.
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
        let ids = |is_fenced: bool| or_none(joined(&self.ids(|broker| broker.fenced == is_fenced)));
        let leader = self.quorum.as_ref().and_then(Quorum::leader);
        let voters = self.quorum.as_ref().map(|quorum| joined(&quorum.voters()));
        let absent = self.quorum.as_ref().map(Quorum::absent_controllers);
        let absent = absent.filter(|ids| !ids.is_empty());
        let absent = optional(absent.map(|ids| format!(" absent-controllers={}", joined(&ids))));
        format!(
            "live={} fenced={} controller={} quorum-leader={} voters={} topics={topics} partitions={partitions} \
             under-replicated={under_replicated_partitions} under-min-isr={under_min_isr_partitions} \
             leaderless={leaderless_partitions} offline={offline_replicas} bad-directories={} damaged={}{absent}",
            ids(false),
            ids(true),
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
        Self {
            topics: metadata.topics.len(),
            partitions: partitions().count(),
            under_replicated_partitions: partitions()
                .filter(|one| one.is_under_replicated())
                .count(),
            under_min_isr_partitions: 0,
            leaderless_partitions: partitions().filter(|one| one.leader.is_none()).count(),
            offline_replicas: partitions().map(|one| one.offline.len()).sum(),
            growing_partitions: partitions().filter(|one| !one.adding.is_empty()).count(),
        }
    }
}

/// A topic that was deleted meanwhile has no settings, and counts as gone.
async fn under_min_isr(client: &mut Client, metadata: &Metadata) -> Result<usize> {
    let names: Vec<_> = metadata.topics.keys().cloned().collect();
    let settings = settings(client, &names, Some(MIN_INSYNC_REPLICAS)).await?;
    let under = settings.iter().map(|(name, settings)| {
        let min_isr = min_insync_replicas(settings);
        let partitions = metadata.topics.get(name).map(|topic| &topic.partitions);
        let partitions = partitions.into_iter().flat_map(|all| all.values());
        partitions
            .filter(|one| one.is_under_min_isr(min_isr))
            .count()
    });
    Ok(under.sum())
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
        let mut brokers = Table::new(&["BROKER", "HOST", "PORT", "RACK", "STATE", "CONTROLLER"]);
        for broker in &self.brokers {
            brokers.row([
                &broker.id,
                &broker.host,
                &broker.port,
                &optional(broker.rack.as_ref()),
                &if broker.fenced { "fenced" } else { "live" },
                &if broker.controller { "yes" } else { "no" },
            ]);
        }
        brokers.write(out)?;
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
    fn a_healthy_cluster_lacks_nothing() {
        assert!(
            view(false, Some(1), Counts::default())
                .missing(None)
                .is_empty()
        );
        assert!(
            view(false, Some(1), Counts::default())
                .missing(Some(2))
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
        let missing = view(true, None, counts).missing(None).join("; ");
        assert_eq!(
            missing,
            "fenced: broker 2; the metadata quorum has no leader; partitions without a leader: 3; \
             under-replicated partitions: 4"
        );
    }

    /// Health said "healthy" while every produce was refused.
    #[test]
    fn a_directory_that_takes_no_writes_is_named() {
        let mut view = view(false, Some(1), Counts::default());
        view.bad_directories = vec![BadDirectory {
            broker: 2,
            path: "/data".to_owned(),
            state: disks::State::Full,
        }];
        assert!(view.missing(None)[0].starts_with("the disk of /data on broker 2 is full"));
    }

    /// Health said "healthy" when a replaced node served, and before it had its vote: who replaced the next one then lost the
    /// quorum.
    #[test]
    fn a_node_that_has_no_vote_yet_is_waited_for() {
        let mut view = view(false, Some(1), Counts::default());
        view.brokers[1].id = 3;
        assert_eq!(
            view.missing(None),
            ["without a vote in the metadata quorum yet: node 3"]
        );
    }

    #[test]
    fn a_number_of_brokers_stands_in_for_all_of_them() {
        let view = view(true, Some(1), Counts::default());
        assert!(view.missing(Some(1)).is_empty());
        assert_eq!(view.missing(Some(3)), ["1 of 3 brokers are live"]);
    }
}
