//! The last step of a forced promotion: it aborts the transactions whose markers will never arrive
//! from the source.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_client::mirror::SplitTransaction;
use ottla_client::{Client, ClientError, Topics};
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::{OpenTransaction, Phase};
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

use super::freeze::Endings;
use crate::local::{Local, topics_of};
use crate::status::Gathered;

/// The assumed maximum duration of a transaction. It covers the default
/// `transaction.max.timeout.ms` plus the clock skew between two clusters.
const TRANSACTION_DURATION_MAX: Duration = Duration::from_mins(20);

/// Returns the producers whose transactions a promotion at `endings` may split. A transaction that
/// has ended in one partition may be missing entirely from another, unless it ended before
/// `complete_at`. A marker does not identify its transaction, so the mirror never infers an outcome
/// from other partitions.
pub(crate) fn split_transactions(
    image: &MetadataImage,
    gathered: &Gathered,
    endings: &Endings,
    complete_at: Option<WallMillis>,
) -> Vec<SplitTransaction> {
    let since = complete_at.map(|it| it.saturating_sub(TRANSACTION_DURATION_MAX).as_millis());
    let mut found = BTreeMap::<i64, SplitTransaction>::new();
    for (name, ending) in endings {
        for open in &ending.aborted {
            found
                .entry(open.producer_id)
                .or_default()
                .open_in
                .push(format!("{name}-{}", open.partition));
        }
        for (index, report) in image
            .topics()
            .by_name(name)
            .into_iter()
            .flat_map(|it| gathered.about(it))
        {
            let Some(producers) = report.and_then(|it| it.producers.as_ref()) else {
                continue;
            };
            for (id, at) in &producers.ended {
                if Some(*at) >= since && producers.open.iter().all(|it| it.producer_id != *id) {
                    found
                        .entry(*id)
                        .or_default()
                        .ended_in
                        .push(format!("{name}-{index}"));
                }
            }
        }
    }
    found
        .into_iter()
        .map(|(producer_id, it)| SplitTransaction { producer_id, ..it })
        .collect()
}

/// Aborts the transactions of the promotions that are at least `age` old, and then makes their
/// topics writable.
pub(crate) async fn finish(local: &Local, mirror: &str, age: Duration) -> Result<()> {
    let image = local.image();
    let mut client = local.client();
    let mut result = Ok(());
    'topics: for (name, (topic, state)) in topics_of(&image, mirror) {
        let Phase::Aborting(promotion) = &state.phase else {
            continue;
        };
        if !age.is_zero() && promotion.at_ms > clock::wall().saturating_sub(age).as_millis() {
            continue;
        }
        for transaction in &promotion.aborted {
            let aborted = abort(&mut client, name, transaction).await;
            if aborted.is_err() {
                result = aborted.with_context(|| {
                    format!(
                        "the topic {name} becomes writable once its open transactions are aborted, \
                         which the mirror keeps trying"
                    )
                });
                continue 'topics;
            }
        }
        local
            .edit_topics(mirror, &|other, state| {
                if other.id() == topic.id() && matches!(state.phase, Phase::Aborting(_)) {
                    state.phase = Phase::Promoted(promotion.clone());
                }
            })
            .await?;
    }
    result
}

async fn abort(
    client: &mut Client,
    topic: &str,
    transaction: &OpenTransaction,
) -> Result<(), ClientError> {
    let OpenTransaction {
        partition,
        producer_id,
        producer_epoch,
        coordinator_epoch,
        ..
    } = *transaction;
    let topics = vec![WritableTxnMarkerTopic {
        name: topic.into(),
        partition_indexes: vec![partition],
    }];
    let marker = WritableTxnMarker {
        producer_id,
        producer_epoch,
        transaction_result: false,
        topics,
        coordinator_epoch,
        transaction_version: 0,
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![marker],
    };
    let names = [topic.to_owned()];
    let refused = |code| ClientError::Partition {
        topic: topic.to_owned(),
        partition,
        code,
    };
    client
        .ask_brokers(
            Topics::Named {
                names: &names,
                may_create: false,
            },
            async |client, metadata| {
                let leader = metadata
                    .existing(topic)?
                    .partitions
                    .get(&partition)
                    .and_then(|it| it.leader);
                let answer = client
                    .broker(leader.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?)?
                    .call(&request)
                    .await?;
                let topics = answer
                    .decode()?
                    .markers
                    .into_iter()
                    .flat_map(|it| it.topics);
                match topics
                    .flat_map(|it| it.partitions)
                    .next()
                    .map(|it| it.error_code)
                {
                    Some(ErrorCode::None) => Ok(()),
                    // The leader has not applied the promotion yet.
                    Some(ErrorCode::PolicyViolation) | None => {
                        Err(refused(ErrorCode::NotLeaderOrFollower))
                    }
                    Some(code) => Err(refused(code)),
                }
            },
        )
        .await
}
