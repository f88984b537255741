//! Builds listings by asking every broker for the entries that it coordinates. An unavailable
//! broker is reported, and the entries of the others are still listed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::{Client, ClientError, Metadata, Topics};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use tokio::time::Instant;

use ottla_cli_base::output::joined;
use ottla_cli_base::patience::is_temporary;
use ottla_cli_base::say;

/// How long a listing waits for a coordinator that is loading, or for the successor of one that has
/// just died.
const PATIENCE: Duration = Duration::from_secs(5);

/// The entries from the available brokers.
#[derive(Debug)]
pub(crate) struct Listing<T> {
    pub(crate) entries: Vec<T>,
    /// The ids of the brokers whose entries are missing.
    pub(crate) unavailable: BTreeSet<i32>,
}

/// Asks each broker with `query`, and warns about those that are unavailable. Fails if a broker
/// returns a permanent error, or if none responds. `topic` is the internal topic that holds the
/// coordinators' state.
pub(crate) async fn list<T>(
    client: &mut Client,
    topic: &str,
    query: impl AsyncFn(&Client, i32) -> Result<Vec<T>, ClientError>,
) -> Result<Listing<T>, ClientError> {
    let deadline = Instant::now() + PATIENCE;
    // The answers of the last round, which count even if the client's own timeout ends the retries.
    let last_round = RefCell::new(Vec::new());
    let round = async |client: &Client, metadata: &Metadata| {
        let mut answers = Vec::new();
        for &broker in metadata.brokers.keys() {
            match query(client, broker).await {
                Err(error) if !is_temporary(&error) => {
                    last_round.take();
                    return Err(error);
                }
                answer => answers.push((broker, answer)),
            }
        }
        let missing = answers.iter().find(|(_, answer)| answer.is_err());
        let missing = missing.map(|(broker, _)| *broker);
        let has_any = answers.iter().any(|(_, answer)| answer.is_ok());
        if !has_any && let Some((_, Err(error))) = answers.pop() {
            last_round.take();
            return Err(error);
        }
        last_round.replace(answers);
        match missing {
            // This error only triggers another round.
            Some(broker) if Instant::now() < deadline => Err(ClientError::UnknownBroker { broker }),
            _ => Ok(()),
        }
    };
    let outcome = client.ask_brokers(Topics::NONE, round).await;
    let answers = last_round.into_inner();
    if answers.is_empty() {
        outcome?;
    }
    let mut listing = Listing {
        entries: Vec::new(),
        unavailable: absent(client, topic).await?,
    };
    for (broker, answer) in answers {
        match answer {
            Ok(entries) => listing.entries.extend(entries),
            Err(error) => {
                say(&format!(
                    "the list is incomplete: the coordinator on broker {broker} is unavailable: {error}"
                ));
                listing.unavailable.insert(broker);
            }
        }
    }
    Ok(listing)
}

/// Warns of partitions of the coordinators' topic that have no leader, and returns their replicas.
/// No broker lists the entries of such a partition, and none reports an error for them.
async fn absent(client: &mut Client, topic: &str) -> Result<BTreeSet<i32>, ClientError> {
    let requested = Topics::Named {
        names: &[topic.to_owned()],
        may_create: false,
    };
    let metadata = client.metadata(requested).await?;
    let found = metadata.topics.get(topic);
    if found.is_some_and(|it| it.error == ErrorCode::TopicAuthorizationFailed) {
        // Older Kafka brokers cannot name the fenced ones.
        let brokers = client.cluster().await.into_iter().flat_map(|it| it.brokers);
        let down: Vec<_> = brokers.filter(|it| it.is_fenced).map(|it| it.id).collect();
        if !down.is_empty() {
            say(&format!(
                "the list may be incomplete: broker {} is down, and checking its failover needs the Describe permission on {topic}",
                joined(&down)
            ));
        }
    }
    let partitions = found.into_iter().flat_map(|it| &it.partitions);
    let mut indexes = Vec::new();
    let mut brokers = BTreeSet::new();
    for (index, partition) in partitions.filter(|(_, one)| !metadata.is_available(one)) {
        indexes.push(index.to_string());
        brokers.extend(partition.replicas.iter().copied());
    }
    if !indexes.is_empty() {
        say(&format!(
            "the list is incomplete: the coordinator on broker {} is unavailable: partitions {} of {topic} have no leader",
            joined(&Vec::from_iter(&brokers)),
            listed(&indexes)
        ));
    }
    Ok(brokers)
}
