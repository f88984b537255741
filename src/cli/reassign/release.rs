//! Removes the throttles of finished moves, and leaves every other throttle in place.
//!
//! From feature level 24 on, the controller knows which throttles those are. For Kafka and lower
//! levels, this module determines them. A broker has one rate for all its throttled replicas, so
//! the rates are removed only together with the last list of replicas.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_cli_base::configs::Kind;
use ottla_cli_base::extent::Name;
use ottla_cli_base::say;
use ottla_client::Client;
use ottla_config::move_throttle::{END, MARKER};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use super::moves;
use super::status::Status;
use super::throttle::{self, ALL};
use crate::broker::assignments;

/// The moves whose throttle is not needed any more.
#[derive(Clone, Copy)]
pub(crate) enum Finished<'a> {
    /// The moves of a plan, whose throttle names each replica.
    Partitions(&'a BTreeSet<Name>),
    /// The moves of a decommission, which throttles whole topics. The topics in `kept` already had
    /// such a throttle before the decommission started.
    Departure {
        broker: i32,
        kept: &'a BTreeSet<String>,
    },
}

impl Finished<'_> {
    /// What remains of a topic's list of throttled replicas.
    fn remainder(self, topic: &str, list: &str, moving: &BTreeSet<Name>) -> String {
        let is_over = |item: &str| match self {
            Self::Partitions(names) => {
                let index = item
                    .split_once(':')
                    .and_then(|(index, _)| index.parse().ok());
                let name = index.map(|index| (topic.to_owned(), index));
                name.is_some_and(|name| names.contains(&name) && !moving.contains(&name))
            }
            Self::Departure { kept, .. } => {
                item == ALL && !kept.contains(topic) && moving.iter().all(|name| name.0 != topic)
            }
        };
        let items: Vec<_> = list
            .split(',')
            .filter(|item| !is_over(item.trim()))
            .collect();
        items.join(",")
    }
}

/// Removes the throttle of finished moves before the command exits.
pub(crate) async fn release(client: &mut Client, finished: Finished<'_>) -> Result<()> {
    if !throttle::ends_by_itself(client).await? {
        return edit_settings(client, finished).await;
    }
    request_throttle_removal(client).await?;
    let topics = forgotten(client).await?;
    if !topics.is_empty() {
        say(&format!(
            "these topics keep a throttle that was set by hand, by another tool or before an upgrade: {}; \
             `ottla reassign throttle --off` removes every throttle",
            listed(&topics)
        ));
    }
    Ok(())
}

/// Like [`release`], but also removes a throttle that Kafka's tool or an earlier release has set
/// for the partitions of a plan.
pub(super) async fn release_plan(client: &mut Client, names: &BTreeSet<Name>) -> Result<()> {
    if throttle::ends_by_itself(client).await? {
        request_throttle_removal(client).await?;
        if !is_any_throttled(client, names).await? {
            return Ok(());
        }
    }
    edit_settings(client, Finished::Partitions(names)).await
}

/// Asks the controller to remove the throttles of finished moves now. It would otherwise do so
/// within seconds.
async fn request_throttle_removal(client: &mut Client) -> Result<()> {
    // Without a throttle, the user needs no permission to change settings.
    if throttle::rate(client).await?.is_none() {
        return Ok(());
    }
    let end = |name: &str| throttle::change(Kind::Broker, name, [(MARKER, Some(END.to_owned()))]);
    let mut changes = vec![end("")];
    let status = Status::query(client, None).await?;
    for broker in client.cluster().await?.brokers {
        if status.are_directories_idle(broker.id) {
            changes.push(end(&broker.id.to_string()));
        }
    }
    throttle::alter(client, &changes).await
}

async fn edit_settings(client: &mut Client, finished: Finished<'_>) -> Result<()> {
    let cluster = client.cluster().await?;
    let mut unlimited = BTreeSet::new();
    if let Finished::Departure { broker, .. } = finished {
        if cluster.brokers.iter().all(|one| one.id != broker) {
            unlimited.insert(broker);
        }
        let leaving = assignments::leaving(client, &cluster).await?;
        if let Some(other) = leaving.into_iter().find(|other| *other != broker) {
            say(&format!(
                "the throttle stays while broker {other} is leaving: `ottla broker decommission {other} --wait` removes it"
            ));
            let changes: Vec<_> = unlimited.into_iter().map(throttle::without_rates).collect();
            return throttle::alter(client, &changes).await;
        }
    }
    let moving = moves::ongoing(client).await?.into_keys().collect_tree();
    let mut shortened = BTreeMap::<_, Vec<_>>::new();
    let mut throttled = BTreeSet::new();
    for ((topic, key), list) in throttle::lists(client).await? {
        let remainder = finished.remainder(&topic, &list, &moving);
        if !remainder.is_empty() {
            throttled.insert(topic.clone());
        }
        if remainder != list {
            let value = Some(remainder).filter(|list| !list.is_empty());
            shortened.entry(topic).or_default().push((key, value));
        }
    }
    // A decommission that is resumed cannot tell its own throttles from older ones of the same
    // form.
    let released: Vec<_> = shortened.keys().cloned().collect();
    let topics = shortened.into_iter();
    let topics = topics.map(|(topic, lists)| throttle::change(Kind::Topic, &topic, lists));
    let mut changes: Vec<_> = topics.collect();
    if throttle::rate(client).await?.is_some() {
        if throttled.is_empty() && Status::query(client, None).await?.is_empty() {
            unlimited.extend(cluster.brokers.iter().map(|one| one.id));
        } else if !throttled.is_empty() {
            say(&format!(
                "the brokers keep their rate limit, because these topics are still throttled: {}; \
                 `ottla reassign throttle --off` removes every throttle",
                listed(throttled)
            ));
        }
    }
    changes.extend(unlimited.into_iter().map(throttle::without_rates));
    throttle::alter(client, &changes).await?;
    if matches!(finished, Finished::Departure { .. }) && !released.is_empty() {
        say(&format!(
            "these topics are no longer throttled: {}",
            listed(&released)
        ));
    }
    Ok(())
}

/// Whether a list of throttled replicas names one of these partitions.
pub(super) async fn is_any_throttled(client: &mut Client, names: &BTreeSet<Name>) -> Result<bool> {
    let finished = Finished::Partitions(names);
    let moving = BTreeSet::new();
    let mut lists = throttle::lists(client).await?.into_iter();
    Ok(lists.any(|((topic, _), list)| finished.remainder(&topic, &list, &moving) != list))
}

/// The topics of which every replica is throttled.
pub(crate) async fn wholly_throttled(client: &mut Client) -> Result<BTreeSet<String>> {
    let lists = throttle::lists(client).await?.into_iter();
    let whole = lists.filter(|(_, list)| list == ALL);
    Ok(whole.map(|((topic, _), _)| topic).collect_tree())
}

/// The topics that are throttled although no move is running or about to start.
pub(crate) async fn forgotten(client: &mut Client) -> Result<Vec<String>> {
    let lists = throttle::lists(client).await?;
    let mut topics: Vec<_> = lists.into_keys().map(|(topic, _)| topic).collect();
    topics.dedup();
    if topics.is_empty() || throttle::rate(client).await?.is_none() {
        return Ok(Vec::new());
    }
    let cluster = client.cluster().await?;
    let is_idle = moves::ongoing(client).await?.is_empty()
        && assignments::leaving(client, &cluster).await?.is_empty();
    Ok(if is_idle { topics } else { Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(indexes: &[i32]) -> BTreeSet<Name> {
        let names = indexes.iter().map(|index| ("t".to_owned(), *index));
        names.collect()
    }

    #[test]
    fn a_plan_releases_only_its_own_partitions_that_have_stopped_moving() {
        let planned = names(&[0, 1]);
        let moving = names(&[1]);
        let of = |topic, list| Finished::Partitions(&planned).remainder(topic, list, &moving);
        assert_eq!(of("t", "0:1,0:2,1:1,10:1"), "1:1,10:1");
        assert_eq!(of("other", "0:1"), "0:1");
        assert_eq!(of("t", "*"), "*");
    }

    #[test]
    fn a_decommission_releases_only_the_whole_topics_that_it_throttled() {
        let kept = BTreeSet::from(["before".to_owned()]);
        let moving = names(&[1]);
        let finished = Finished::Departure {
            broker: 1,
            kept: &kept,
        };
        let of = |topic, list| finished.remainder(topic, list, &moving);
        assert_eq!(of("moved", "*"), "");
        assert_eq!([of("before", "*"), of("t", "*")], ["*", "*"]);
        assert_eq!(of("moved", "0:1"), "0:1");
    }
}
