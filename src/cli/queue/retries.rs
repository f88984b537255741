//! Warns of a queue whose jobs can expire while they wait for their next delivery. Such a job gets no
//! dead letter.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::value::span;
use ottla_cli_base::{say, share};
use ottla_client::{Client, Topics};
use ottla_config::keys::topic_keys::{CLEANUP_POLICY, RETENTION_MS};

use super::{DELIVERY_LIMIT, RETRY_DELAY, RETRY_DELAY_MAX};

/// Reviews a queue as it is. What cannot be read is not reviewed.
pub(crate) async fn review(client: &mut Client, queue: &str) {
    let Some(wait_ms) = total_wait_ms(client, queue, &BTreeMap::new()).await else {
        return;
    };
    let partitions = share::partitions(client, queue).await.unwrap_or_default();
    let topics: BTreeSet<_> = partitions.into_keys().map(|(topic, _)| topic).collect();
    for topic in topics {
        let retention = retention_ms(client, &topic).await;
        warn(queue, wait_ms, &topic, retention);
    }
}

/// Reviews a queue as it will be with these `changes` of its settings. A topic that does not exist
/// yet gets the brokers' retention.
pub(super) async fn review_planned(
    client: &mut Client,
    queue: &str,
    changes: &BTreeMap<&str, String>,
    topics: impl Iterator<Item = (&String, bool)>,
) {
    let Some(wait_ms) = total_wait_ms(client, queue, changes).await else {
        return;
    };
    for (topic, exists) in topics {
        let retention = if exists {
            retention_ms(client, topic).await
        } else {
            default_retention_ms(client).await
        };
        warn(queue, wait_ms, topic, retention);
    }
}

fn warn(queue: &str, wait_ms: u64, topic: &str, retention_ms: Option<u64>) {
    if let Some(retention) = retention_ms.filter(|it| wait_ms >= *it) {
        say(&format!(
            "warning: the retries of queue {queue} wait for {} in all, but the retention of topic {topic} is {}, so a failing job can \
             expire without a dead letter: shorten the delays, or raise retention.ms",
            span(wait_ms),
            span(retention)
        ));
    }
}

/// `None` if the queue has no delays, or if that is unknown.
async fn total_wait_ms(
    client: &mut Client,
    queue: &str,
    changes: &BTreeMap<&str, String>,
) -> Option<u64> {
    let current = configs::all(client, Kind::Group, queue).await.ok()?;
    let number = |key: &str| {
        let old = current
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, value)| value);
        changes.get(key).or(old)?.parse().ok()
    };
    let total = sum_of_delays(
        number(RETRY_DELAY)?,
        number(RETRY_DELAY_MAX)?,
        number(DELIVERY_LIMIT)?,
    );
    (total > 0).then_some(total)
}

/// The delay doubles with each failure. None follows the last delivery.
fn sum_of_delays(first: u64, longest: u64, deliveries: u64) -> u64 {
    let delays = std::iter::successors(Some(first), |it| Some(it.saturating_mul(2)));
    let delays = delays.zip(1..deliveries.min(1000));
    delays.fold(0, |sum, (delay, _)| sum.saturating_add(delay.min(longest)))
}

/// `None` if the topic keeps its records for ever, or if that is unknown.
async fn retention_ms(client: &mut Client, topic: &str) -> Option<u64> {
    let settings: BTreeMap<_, _> = configs::all(client, Kind::Topic, topic)
        .await
        .ok()?
        .into_iter()
        .collect();
    let retention = settings.get(RETENTION_MS.key.name)?.parse().ok();
    retention.filter(|_| {
        settings
            .get(CLEANUP_POLICY.key.name)
            .is_some_and(|it| it.contains("delete"))
    })
}

async fn default_retention_ms(client: &mut Client) -> Option<u64> {
    let (id, broker) = client
        .metadata(Topics::NONE)
        .await
        .ok()?
        .brokers
        .pop_first()?;
    let settings = configs::all(
        &mut client.only(broker.address),
        Kind::Broker,
        &id.to_string(),
    )
    .await;
    let settings: BTreeMap<_, _> = settings.ok()?.into_iter().collect();
    let mut synonyms = RETENTION_MS.synonyms.iter();
    synonyms
        .find_map(|it| Some(it.convert(settings.get(it.broker)?)))?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delays_double_up_to_their_maximum() {
        assert_eq!(sum_of_delays(10, 1000, 2), 10);
        assert_eq!(sum_of_delays(10, 1000, 5), 10 + 20 + 40 + 80);
        assert_eq!(sum_of_delays(10, 25, 5), 10 + 20 + 25 + 25);
        assert_eq!(sum_of_delays(0, 25, 5), 0);
    }
}
