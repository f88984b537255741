//! Reports a replica's data directory to the controller (`AssignReplicasToDirs`) whenever it
//! differs from the directory in the metadata.
//!
//! - One request is in flight at a time. New reports wait for the next request.
//! - A report is resent until the controller accepts it or refuses it as invalid. An accepted
//!   report is kept until the metadata show it.
//! - While the partition waits for the replica's missing directory, the controller refuses the
//!   report. It is then resent after each change of the metadata, behind all new reports.
//! - A broker that starts stays fenced until its reports are answered. Otherwise a replica could
//!   take records in a directory that the metadata do not name, and whose loss would go unnoticed.
//! - A report is dropped if its replica is no longer in the metadata. The controller would refuse
//!   such a report forever, which would block the valid reports in the queue (KAFKA-17190).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::ids::DIRECTORY_LOST;
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, MetadataImage, PartitionIndex, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::ReplicaKey;
use ottla_storage::DirectoryId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::ControllerRequest;
use ottla_wire::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, RequestedDirectoryData,
    RequestedPartitionData, RequestedTopicData,
};
use ottla_wire::reader::Reader;

use super::controller_channel::ControllerChannel;
use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::assign_replicas";

/// The pause after a request that failed, completely or in part.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The timeout of one request, including the time to find the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The most partitions in one request. The controller records all of them in one Raft entry.
const PARTITIONS_PER_REQUEST_MAX: usize = 2_000;

/// Reports the directories of replicas to the controller, until the broker stops.
pub async fn run(broker: Arc<Broker>, channel: ControllerChannel) {
    let mut versions = broker.metadata.versions();
    let mut reports = Reports::default();
    loop {
        versions.mark_unchanged();
        for key in broker.replicas.in_doubt().take() {
            if let Some(directory) = broker.replicas.lies_in(key) {
                reports.add(key, directory);
            }
        }
        let image = broker.metadata.image();
        reports.forget_what_is_over(&image, broker.id);
        let due = reports.due(&image, PARTITIONS_PER_REQUEST_MAX);
        if reports.is_all_answered() {
            broker.replicas.in_doubt().note_answered();
        }
        if due.is_empty() {
            tokio::select! {
                () = broker.replicas.in_doubt().noted() => {}
                changed = versions.changed() => if changed.is_err() {
                    return;
                },
            }
            continue;
        }
        if !send_reports(&broker, &channel, &image, &mut reports, due).await {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// For each replica, the latest report of its data directory that the metadata do not reflect yet.
#[derive(Debug, Default)]
pub struct Reports(BTreeMap<ReplicaKey, ReplicaDirectoryReport>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReplicaDirectoryReport {
    directory: DirectoryId,
    /// The metadata version at which to send the report again, unless `directory` has become the
    /// replica's directory by then. `None` until the controller has accepted or deferred it.
    resend_at: Option<ImageVersion>,
}

impl ReplicaDirectoryReport {
    fn is_due(&self, image: &MetadataImage) -> bool {
        self.resend_at
            .is_none_or(|version| version <= image.version())
    }
}

impl Reports {
    /// Queues a report that the replica is in `directory`, replacing any earlier report for it.
    pub fn add(&mut self, key: ReplicaKey, directory: DirectoryId) {
        let report = ReplicaDirectoryReport {
            directory,
            resend_at: None,
        };
        self.0.insert(key, report);
    }

    /// Drops the reports that the controller no longer needs, because `image` shows the replica in
    /// the reported directory or not at all. The scan stops once it has seen enough due reports to
    /// fill one request. Otherwise each request would rescan a long backlog.
    pub fn forget_what_is_over(&mut self, image: &MetadataImage, me: BrokerId) {
        let mut over = Vec::new();
        let mut due = 0;
        for (key, report) in &self.0 {
            let topic = image.topics().by_id(key.topic);
            let partition = topic.and_then(|topic| topic.partition(key.partition));
            let shown = partition.and_then(|partition| partition.directory_of(me));
            if shown.is_none_or(|shown| shown == report.directory) {
                over.push(*key);
            } else if report.is_due(image) {
                due += 1;
                if due == PARTITIONS_PER_REQUEST_MAX {
                    break;
                }
            }
        }
        for key in over {
            self.0.remove(&key);
        }
    }

    /// Returns up to `count_max` reports to send to the controller. If the controller has already
    /// accepted a report, that report is not sent again until `image` is recent enough to show the
    /// result.
    pub fn due(&self, image: &MetadataImage, count_max: usize) -> Vec<(ReplicaKey, DirectoryId)> {
        let due = self.0.iter().filter(|(_, report)| report.is_due(image));
        let new = due.clone().filter(|(_, report)| report.resend_at.is_none());
        let repeated = due.filter(|(_, report)| report.resend_at.is_some());
        new.chain(repeated)
            .map(|(key, report)| (*key, report.directory))
            .take(count_max)
            .collect()
    }

    fn is_all_answered(&self) -> bool {
        self.0.values().all(|it| it.resend_at.is_some())
    }

    /// Records the controller's answer to the report that the replica `key` is in the directory
    /// `sent`. `at` is the controller's metadata version.
    fn record_result(
        &mut self,
        key: ReplicaKey,
        sent: DirectoryId,
        error: ErrorCode,
        at: ImageVersion,
    ) {
        match (error, self.0.get_mut(&key)) {
            (ErrorCode::None, Some(report)) if report.directory == sent => {
                report.resend_at = Some(at);
            }
            (ErrorCode::ReplicaNotAvailable, Some(report)) if report.directory == sent => {
                report.resend_at = Some(at.next());
            }
            (ErrorCode::InvalidRequest, Some(report)) if report.directory == sent => {
                // Drop the report, because the controller would refuse a retry too.
                tracing::warn!(
                    target: LOG_TARGET,
                    ?key,
                    directory = %sent,
                    "the controller rejected the assignment of a replica to a data directory"
                );
                self.0.remove(&key);
            }
            // Keep the report in all other cases. If the controller was busy, the report will be
            // sent again. If the topic was deleted, the report will be dropped later.
            _ => {}
        }
    }
}

/// Reports to the controller which directory holds each replica in `due`, and records the results.
/// Returns whether the controller accepted all reports.
async fn send_reports(
    broker: &Broker,
    channel: &ControllerChannel,
    image: &MetadataImage,
    reports: &mut Reports,
    due: Vec<(ReplicaKey, DirectoryId)>,
) -> bool {
    let Some(epoch) = broker.epoch() else {
        return false;
    };
    let request = build_request(broker.id, epoch, &due);
    let (body, at) = match channel.ask(&request, REQUEST_TIMEOUT).await {
        Ok(answered) => (answered.body, answered.version),
        Err(error) => {
            tracing::debug!(
                target: LOG_TARGET,
                %error,
                "directories of replicas were not answered"
            );
            return false;
        }
    };
    let version = AssignReplicasToDirsRequest::API.served().max;
    let response = AssignReplicasToDirsResponse::decode(&mut Reader::new(&body), version);
    let response = match response {
        Ok(response) if response.error_code == ErrorCode::None => response,
        Ok(response) => {
            let reason = response.error_code.message();
            tracing::debug!(target: LOG_TARGET, reason, "directories of replicas were refused");
            return false;
        }
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET,
                %error,
                "cannot decode the controller's response to an assignment of replicas to data directories"
            );
            return false;
        }
    };
    let mut results = errors_by_replica(response);
    let mut is_all = true;
    for (key, directory) in due {
        let error = results
            .remove(&key)
            .unwrap_or(ErrorCode::UnknownServerError);
        is_all &= error == ErrorCode::None;
        // The metadata may lie in the directory that hangs, and would then not bring the news.
        if error == ErrorCode::None && directory == DIRECTORY_LOST {
            broker.deposals.lock().record_loss(image, key);
        }
        reports.record_result(key, directory, error, at);
    }
    broker.update_deposals();
    is_all
}

fn build_request(
    broker: BrokerId,
    epoch: BrokerEpoch,
    due: &[(ReplicaKey, DirectoryId)],
) -> AssignReplicasToDirsRequest {
    let mut directories: BTreeMap<DirectoryId, BTreeMap<TopicId, Vec<i32>>> = BTreeMap::new();
    for (key, directory) in due {
        let topics = directories.entry(*directory).or_default();
        let partitions = topics.entry(key.topic).or_default();
        partitions.push(key.partition.get());
    }
    let topic = |(topic, partitions): (TopicId, Vec<i32>)| RequestedTopicData {
        topic_id: topic.uuid(),
        partitions: partitions
            .into_iter()
            .map(|partition_index| RequestedPartitionData { partition_index })
            .collect(),
    };
    let directories = directories.into_iter();
    AssignReplicasToDirsRequest {
        broker_id: broker.get(),
        broker_epoch: epoch.get(),
        directories: directories
            .map(|(id, topics)| RequestedDirectoryData {
                id: id.uuid(),
                topics: topics.into_iter().map(topic).collect(),
            })
            .collect(),
    }
}

fn errors_by_replica(response: AssignReplicasToDirsResponse) -> BTreeMap<ReplicaKey, ErrorCode> {
    let topics = response.directories.into_iter().flat_map(|dir| dir.topics);
    let partitions = topics.flat_map(|topic| {
        let id = TopicId::new(topic.topic_id);
        topic.partitions.into_iter().filter_map(move |one| {
            let partition = PartitionIndex::from_wire(one.partition_index)?;
            let topic = id;
            Some((ReplicaKey { topic, partition }, one.error_code))
        })
    });
    partitions.collect_tree()
}

#[cfg(test)]
mod tests {
    use ottla_metadata::record::{Entry, PartitionState, Record};
    use uuid::Uuid;

    use super::*;

    fn local_broker_id() -> BrokerId {
        BrokerId::from_wire(1).unwrap()
    }

    fn replica_key(topic: u128, partition: i32) -> ReplicaKey {
        ReplicaKey {
            topic: TopicId::new(Uuid::from_u128(topic)),
            partition: PartitionIndex::from_wire(partition).unwrap(),
        }
    }

    fn directory(id: u128) -> DirectoryId {
        DirectoryId::new(Uuid::from_u128(id))
    }

    /// An image with one topic, all of whose partitions are in this broker's directory 7000.
    fn image_with_topic(topic: u128, partitions: i32) -> MetadataImage {
        let id = TopicId::new(Uuid::from_u128(topic)).to_bytes();
        let named = Record::Topic {
            id,
            name: "t".to_owned(),
        };
        let partition = |partition| Record::Partition {
            topic: id,
            partition,
            state: PartitionState {
                replicas: vec![1],
                directories: vec![directory(7000).uuid().into_bytes()],
                leader: 1,
                isr: vec![1],
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                adding: Vec::new(),
                removing: Vec::new(),
                leader_epoch: 0,
                partition_epoch: 0,
                recovering: false,
            },
        };
        let entry = Entry {
            decided_on: 0,
            records: std::iter::once(named)
                .chain((0..partitions).map(partition))
                .collect(),
        };
        let outcome = MetadataImage::default().apply(&entry);
        assert_eq!(outcome.rejection, None);
        outcome.image
    }

    /// Drops the obsolete reports, and returns those that are due.
    fn collect_due_reports(reports: &mut Reports, image: &MetadataImage) -> Vec<ReplicaKey> {
        reports.forget_what_is_over(image, local_broker_id());
        let due = reports.due(image, 2).into_iter();
        due.map(|(key, _)| key).collect()
    }

    #[test]
    fn a_report_is_kept_until_the_metadata_show_it() {
        let image = image_with_topic(500, 2);
        let mut reports = Reports::default();
        reports.add(replica_key(500, 0), directory(7000));
        assert!(collect_due_reports(&mut reports, &image).is_empty() && reports.0.is_empty());
        reports.add(replica_key(500, 0), directory(8000));
        assert_eq!(
            collect_due_reports(&mut reports, &image),
            [replica_key(500, 0)]
        );
        // A report that was not accepted is due again.
        let now = image.version();
        let busy = ErrorCode::OperationNotAttempted;
        reports.record_result(replica_key(500, 0), directory(8000), busy, now);
        assert_eq!(
            collect_due_reports(&mut reports, &image),
            [replica_key(500, 0)]
        );
        // `now` is the metadata version of `image`. If the controller accepted the report at a
        // later version, `image` cannot show the new directory yet, so the report is not resent. If
        // it accepted the report at `now`, `image` should show the new directory but does not, so
        // the report is resent.
        reports.record_result(
            replica_key(500, 0),
            directory(8000),
            ErrorCode::None,
            now.next(),
        );
        assert!(collect_due_reports(&mut reports, &image).is_empty());
        reports.record_result(replica_key(500, 0), directory(8000), ErrorCode::None, now);
        assert_eq!(
            collect_due_reports(&mut reports, &image),
            [replica_key(500, 0)]
        );
        // The controller accepts the old report (directory 8000) after a new one (9000) was queued.
        // The new report must still be sent.
        reports.add(replica_key(500, 0), directory(9000));
        reports.record_result(
            replica_key(500, 0),
            directory(8000),
            ErrorCode::None,
            now.next(),
        );
        assert_eq!(
            collect_due_reports(&mut reports, &image),
            [replica_key(500, 0)]
        );
    }

    #[test]
    fn a_report_that_waits_for_a_missing_disk_is_repeated_with_new_metadata_and_blocks_no_other() {
        let image = image_with_topic(500, 3);
        let mut reports = Reports::default();
        let refusal = ErrorCode::ReplicaNotAvailable;
        for key in [replica_key(500, 0), replica_key(500, 1)] {
            reports.add(key, directory(8000));
            reports.record_result(key, directory(8000), refusal, image.version());
        }
        assert!(collect_due_reports(&mut reports, &image).is_empty());
        let entry = Entry {
            decided_on: image.version().0,
            records: Vec::new(),
        };
        reports.add(replica_key(500, 2), DIRECTORY_LOST);
        assert_eq!(
            collect_due_reports(&mut reports, &image.apply(&entry).image),
            [replica_key(500, 2), replica_key(500, 0)]
        );
    }

    #[test]
    fn the_scan_for_obsolete_reports_stops_after_one_full_batch() {
        let count = i32::try_from(PARTITIONS_PER_REQUEST_MAX).unwrap();
        let image = image_with_topic(500, count);
        let mut reports = Reports::default();
        for partition in 0..count {
            reports.add(replica_key(500, partition), directory(8000));
        }
        let gone = replica_key(600, 0);
        reports.add(gone, directory(8000));
        reports.forget_what_is_over(&image, local_broker_id());
        assert!(reports.0.contains_key(&gone));
        reports.add(replica_key(500, 0), directory(7000));
        reports.forget_what_is_over(&image, local_broker_id());
        assert_eq!(
            reports.due(&image, PARTITIONS_PER_REQUEST_MAX).len(),
            PARTITIONS_PER_REQUEST_MAX - 1
        );
    }

    /// In KAFKA-17190, Kafka kept resending the reports for deleted topics, which blocked the
    /// reports for all other replicas.
    #[test]
    fn reports_for_a_deleted_topic_do_not_block_other_reports() {
        let image = image_with_topic(500, 2);
        let mut reports = Reports::default();
        for partition in 0..4 {
            reports.add(replica_key(400, partition), directory(8000));
        }
        reports.add(replica_key(500, 1), directory(8000));
        // Act as the controller, and refuse each report for topic 400, which has been deleted.
        for _ in 0..3 {
            for gone in collect_due_reports(&mut reports, &image) {
                let unknown = ErrorCode::UnknownTopicId;
                if gone.topic == replica_key(400, 0).topic {
                    reports.record_result(gone, directory(8000), unknown, image.version());
                }
            }
        }
        assert_eq!(
            collect_due_reports(&mut reports, &image),
            [replica_key(500, 1)]
        );
    }

    #[test]
    fn a_request_groups_replicas_by_directory_and_topic() {
        let due = [
            (replica_key(500, 0), directory(7000)),
            (replica_key(500, 1), directory(8000)),
            (replica_key(600, 0), directory(7000)),
        ];
        let request = build_request(local_broker_id(), BrokerEpoch::from_wire(7).unwrap(), &due);
        let counts: Vec<_> = request
            .directories
            .iter()
            .map(|dir| (dir.id.as_u128(), dir.topics.len()))
            .collect();
        assert_eq!(counts, [(7000, 2), (8000, 1)]);
        assert_eq!((request.broker_id, request.broker_epoch), (1, 7));
    }
}
