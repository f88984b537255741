//! Limits the copy rate of moves, with the settings that `kafka-reassign-partitions.sh --throttle`
//! uses.
//!
//! From feature level 24 on, the request marks these settings as belonging to moves, and the
//! controller removes them when the moves have finished.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::extent::Name;
use ottla_cli_base::levels::supports;
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::{Connect, say, value};
use ottla_client::{Client, Topics};
use ottla_config::healing;
use ottla_config::move_throttle::{BEGIN, FOLLOWERS, LEADERS, MARKER, RATES};
use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;

use super::moves::{self, Ongoing};
use super::status::Status;

/// Every replica of a topic.
pub(super) const ALL: &str = "*";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The reassignment traffic that each broker may send and fetch, in bytes per second, such as
    /// 50MiB
    #[arg(value_name = "SIZE", value_parser = value::rate, required_unless_present = "off")]
    rate: Option<u64>,
    /// Remove all reassignment throttles
    #[arg(long, conflicts_with = "rate")]
    off: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    connect: Connect,
}

/// `ottla reassign throttle`: sets or removes the throttle of the moves in progress.
pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.connect.client()?;
    let Some(rate) = options.rate else {
        if options.dry_run.is_on {
            return options.dry_run.would(
                "remove the throttles of all brokers and topics",
                OutputFormat::Table,
            );
        }
        // Only this command removes the default for all brokers, because that default is meant to
        // outlast a move.
        set_default(&mut client, None).await?;
        clear(&mut client).await?;
        say("moves are not throttled");
        return Ok(());
    };
    let ongoing = moves::ongoing(&mut client).await?;
    let status = Status::query(&mut client, None).await?;
    let has_directories = status.has_directory_moves();
    let is_balancing = status.automatic_balancing == Some(true);
    if ongoing.is_empty() && !has_directories {
        let hint = if is_balancing {
            "; `ottla reassign auto on --throttle` sets a rate for later balancing"
        } else {
            ""
        };
        bail!("no reassignment is running, so there is nothing to throttle{hint}");
    }
    if options.dry_run.is_on {
        let change = format!(
            "limit the moves in progress to {} a second on each broker",
            value::bytes(rate)
        );
        return options.dry_run.would(&change, OutputFormat::Table);
    }
    set(&mut client, &ongoing, has_directories, rate).await?;
    let duration = if is_balancing {
        ", until automatic balancing has no further moves"
    } else {
        ""
    };
    say(&format!(
        "each broker copies {} of old records a second at most{duration}",
        value::bytes(rate)
    ));
    if status.has_repairs() {
        say(&format!(
            "the rate lasts until the repairs end; later repairs of partitions that refuse writes get at least {} a second",
            value::bytes(healing::RATE_DEFAULT)
        ));
    }
    Ok(())
}

/// Limits each broker to sending and fetching `rate` bytes per second for these moves. Replicas
/// that are already throttled stay throttled.
pub(super) async fn set(
    client: &mut Client,
    moves: &BTreeMap<Name, Ongoing>,
    has_directories: bool,
    rate: u64,
) -> Result<()> {
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    for ((topic, partition), ongoing) in moves {
        let [leaders, followers] = topics.entry(topic).or_default();
        for id in &ongoing.replicas {
            let side = if ongoing.adding.contains(id) {
                &mut *followers
            } else {
                &mut *leaders
            };
            side.insert(format!("{partition}:{id}"));
        }
    }
    let names: Vec<_> = topics.keys().map(ToString::to_string).collect();
    for (side, key) in [LEADERS, FOLLOWERS].into_iter().enumerate() {
        for (topic, list) in configs::described(client, Kind::Topic, &names, &[key]).await? {
            if let Some(replicas) = topics
                .get_mut(topic.as_str())
                .and_then(|sides| sides.get_mut(side))
            {
                replicas.extend(list.split_terminator(',').map(str::to_owned));
            }
        }
    }
    let text = |replicas: BTreeSet<String>| {
        if replicas.contains(ALL) {
            ALL.to_owned()
        } else {
            Vec::from_iter(replicas).join(",")
        }
    };
    let topics = topics.into_iter().map(|(topic, [leaders, followers])| {
        let lists = [(LEADERS, leaders), (FOLLOWERS, followers)];
        let configs = lists.map(|(key, replicas)| (key, Some(text(replicas))));
        change(Kind::Topic, topic, configs)
    });
    limit(client, topics.collect(), has_directories, rate).await
}

/// Like `set`, but throttles every replica of these topics.
pub(crate) async fn set_for(
    client: &mut Client,
    topics: &BTreeSet<String>,
    rate: u64,
) -> Result<()> {
    let topics = topics.iter().map(|topic| {
        let configs = [LEADERS, FOLLOWERS].map(|key| (key, Some(ALL.to_owned())));
        change(Kind::Topic, topic, configs)
    });
    limit(client, topics.collect(), false, rate).await
}

/// Sets the rate for all brokers that have none of their own, including those that join later.
pub(super) async fn set_default(client: &mut Client, rate: Option<u64>) -> Result<()> {
    let [leader, follower, _] = RATES;
    let configs = [leader, follower].map(|key| (key, rate.map(|rate| rate.to_string())));
    alter(client, &[change(Kind::Broker, "", configs)]).await
}

async fn limit(
    client: &mut Client,
    mut changes: Vec<Change<'_>>,
    has_directories: bool,
    rate: u64,
) -> Result<()> {
    let keys = RATES.into_iter().take(2 + usize::from(has_directories));
    for broker in client.cluster().await?.brokers {
        let configs = keys.clone().map(|key| (key, Some(rate.to_string())));
        changes.push(change(Kind::Broker, &broker.id.to_string(), configs));
    }
    if ends_by_itself(client).await? {
        for change in &mut changes {
            change.configs.push((MARKER, Some(BEGIN.to_owned())));
        }
    }
    alter(client, &changes).await
}

/// Whether the controller removes the throttles of moves. It also removes one whose moves do not
/// start within seconds, so a command sets its throttle both before and after it starts them.
pub(crate) async fn ends_by_itself(client: &mut Client) -> Result<bool> {
    supports(client, Feature::MoveThrottles).await
}

/// The lowest rate limit of any broker, if there is one.
pub(super) async fn rate(client: &mut Client) -> Result<Option<u64>> {
    let brokers = client.cluster().await?.brokers;
    let brokers: Vec<_> = brokers.iter().map(|one| one.id.to_string()).collect();
    Ok(limits(client, &brokers, &RATES).await?.into_values().min())
}

/// The lowest rate at which a live broker copies the backlog of repairs, or `None` if healing is off.
pub(super) async fn healing_rate(client: &mut Client, is_balancing: bool) -> Result<Option<u64>> {
    let brokers = client.cluster().await?.brokers;
    let live = brokers.iter().filter(|it| !it.is_fenced);
    let live: Vec<_> = live.map(|one| one.id.to_string()).collect();
    let waits = configs::described(client, Kind::Broker, &live, &[healing::KEY]).await?;
    if waits.iter().any(|(_, wait)| wait == healing::OFF)
        || !supports(client, Feature::Healing).await?
    {
        return Ok(None);
    }
    let [leader, follower, _] = RATES;
    let follower_rates = limits(client, &live, &[follower]).await?;
    let leader_rates = if is_balancing {
        limits(client, &live, &[leader]).await?
    } else {
        BTreeMap::new()
    };
    let throttles = live.iter().map(|broker| healing::Throttles {
        leader_rate: leader_rates.get(broker).copied(),
        follower_rate: follower_rates.get(broker).copied(),
        is_balancing,
    });
    Ok(throttles.map(healing::Throttles::repair_rate).min())
}

/// The lowest limit that each of these brokers has in these settings, if it has one.
async fn limits(
    client: &mut Client,
    brokers: &[String],
    keys: &[&str],
) -> Result<BTreeMap<String, u64>> {
    let mut limits = BTreeMap::new();
    for (broker, value) in configs::described(client, Kind::Broker, brokers, keys).await? {
        // The maximum value means no limit.
        if let Some(rate) = value
            .parse::<u64>()
            .ok()
            .filter(|rate| *rate < i64::MAX as u64)
        {
            let lowest = limits.entry(broker).or_insert(rate);
            *lowest = rate.min(*lowest);
        }
    }
    Ok(limits)
}

/// Whether a broker, which may have left the cluster, has a rate.
pub(crate) async fn is_limited(client: &mut Client, broker: i32) -> Result<bool> {
    let rates = configs::described(client, Kind::Broker, &[broker.to_string()], &RATES).await?;
    Ok(!rates.is_empty())
}

/// The lists of throttled replicas that are not empty, by topic and setting.
pub(super) async fn lists(client: &mut Client) -> Result<BTreeMap<(String, &'static str), String>> {
    let metadata = client.metadata(Topics::All).await?;
    let topics: Vec<_> = metadata.topics.into_keys().collect();
    let mut lists = BTreeMap::new();
    for key in [LEADERS, FOLLOWERS] {
        let found = configs::described(client, Kind::Topic, &topics, &[key]).await?;
        let found = found.into_iter().filter(|(_, list)| !list.is_empty());
        lists.extend(found.map(|(topic, list)| ((topic, key), list)));
    }
    Ok(lists)
}

/// Removes all throttles, including those that other tools have set.
async fn clear(client: &mut Client) -> Result<()> {
    let topics = lists(client).await?.into_keys().map(|(topic, _)| topic);
    let unset = [LEADERS, FOLLOWERS].map(|key| (key, None));
    let topics = topics.collect_tree::<BTreeSet<_>>().into_iter();
    let topics = topics.map(|topic| change(Kind::Topic, &topic, unset.clone()));
    let mut changes: Vec<_> = topics.collect();
    let brokers = client.cluster().await?.brokers;
    changes.extend(brokers.iter().map(|broker| without_rates(broker.id)));
    alter(client, &changes).await
}

pub(super) fn without_rates(broker: i32) -> Change<'static> {
    let unset = RATES.map(|key| (key, None));
    change(Kind::Broker, &broker.to_string(), unset)
}

pub(super) fn change(
    kind: Kind,
    name: &str,
    configs: impl IntoIterator<Item = (&'static str, Option<String>)>,
) -> Change<'static> {
    Change {
        kind,
        name: name.to_owned(),
        configs: configs.into_iter().collect(),
    }
}

pub(super) async fn alter(client: &mut Client, changes: &[Change<'_>]) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    configs::alter(client, changes, false, "the throttle of").await
}
