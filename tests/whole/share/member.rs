//! A member of the share group `g` that reads partition 0 of the topic `t`, one request at a time.

use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla::wire::messages::find_coordinator::FindCoordinatorRequest;
use ottla::wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla::wire::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use ottla::wire::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use ottla_storage::batch::Batches;

use crate::lab::client::Client;
use crate::lab::{Lab, until, until_answer};

const GROUP_RESOURCE: i8 = 32;

/// Changes settings of the group. The node that is asked knows them when it answers.
pub(super) fn configure(lab: &Lab, settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let resources = vec![AlterConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: "g".into(),
        configs: configs.collect(),
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    for id in lab.running() {
        until_answer(
            || {
                lab.connect(id)
                    .call(1, &request, |it| it.responses[0].error_code)
            },
            |code| !code.is_error(),
        );
    }
}

pub(super) fn coordinator(lab: &Lab) -> i32 {
    let request = FindCoordinatorRequest {
        key: "g".into(),
        ..Default::default()
    };
    let running = lab.running();
    until_answer(
        || lab.connect(running[0]).call(3, &request, |it| it.node_id),
        |id| running.contains(id),
    )
}

/// Joins with the epoch 0 or leaves with -1. Returns the topic's id, and the partitions that a
/// joining member gets.
pub(super) fn beat(lab: &Lab, member: &str, member_epoch: i32) -> (Uuid, Vec<i32>) {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec!["t".into()]),
    };
    let ask = || {
        lab.connect(coordinator(lab)).call(1, &request, |it| {
            (
                it.error_code,
                it.assignment.unwrap_or_default().topic_partitions.pop(),
            )
        })
    };
    let topic = until_answer(ask, |(code, topic)| {
        !code.is_error() && (topic.is_some() || member_epoch < 0)
    })
    .1
    .unwrap_or_default();
    (topic.topic_id, topic.partitions)
}

/// The start offset, the lag, the lent and the dead records, and the reason why dead letters are
/// stuck.
pub(super) fn counts(lab: &Lab) -> Option<([i64; 4], String)> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: None,
    }];
    lab.connect(coordinator(lab)).call(
        1,
        &DescribeShareGroupOffsetsRequest {
            groups,
            with_counts: true,
            with_progress: false,
        },
        |response| {
            let it = &response.groups[0].topics.first()?.partitions[0];
            Some((
                [it.start_offset, it.lag, it.lent, it.dead],
                it.error_message.as_deref().unwrap_or_default().to_owned(),
            ))
        },
    )
}

#[derive(Debug, Default)]
pub(super) struct Fetched {
    /// The first error of the response, of the acknowledgements, or of the partition.
    pub(super) error: ErrorCode,
    /// Each lent record's value, followed by its delivery count.
    pub(super) records: Vec<String>,
}

pub(crate) struct Member {
    client: Client,
    /// What each request starts from. It has the next session epoch.
    pub(super) request: ShareFetchRequest<'static>,
}

impl Member {
    pub(crate) fn join(lab: &Lab, node: i32, id: &'static str) -> Self {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(id.into()),
            share_acquire_mode: 1,
            topics: vec![FetchTopic {
                topic_id: beat(lab, id, 0).0,
                partitions: vec![FetchPartition::default()],
            }],
            ..ShareFetchRequest::default()
        };
        Self {
            client: lab.connect(node),
            request,
        }
    }

    pub(super) fn fetch(&mut self, max_records: i32, max_wait_ms: i32) -> Fetched {
        self.send(&ShareFetchRequest {
            max_records,
            max_wait_ms,
            ..self.request.clone()
        })
    }

    /// The error of a short fetch.
    #[cfg(target_os = "linux")]
    pub(crate) fn fetch_error(&mut self) -> ErrorCode {
        self.fetch(1, 50).error
    }

    /// Waits for this many records. A fetch that nothing wakes outlasts the test's patience.
    pub(crate) fn take(&mut self, count: usize) -> String {
        let mut records = Vec::new();
        until("the records are lent", || {
            records.extend(
                self.fetch((count - records.len()).try_into().unwrap(), i32::MAX)
                    .records,
            );
            records.len() == count
        });
        records.join(" ")
    }

    pub(crate) fn acknowledge(&mut self, first_offset: i64, types: &[i8]) -> ErrorCode {
        let mut request = self.request.clone();
        let last_offset = first_offset + i64::try_from(types.len()).unwrap() - 1;
        request.topics[0].partitions[0].acknowledgement_batches = vec![AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        }];
        self.send(&request).error
    }

    fn send(&mut self, request: &ShareFetchRequest<'_>) -> Fetched {
        self.client.call(2, request, |response| {
            self.request.share_session_epoch += i32::from(!response.error_code.is_error());
            let mut fetched = Fetched {
                error: response.error_code,
                records: Vec::new(),
            };
            for partition in response.responses.iter().flat_map(|it| &it.partitions) {
                fetched.error = [partition.acknowledge_error_code, partition.error_code]
                    .into_iter()
                    .find(|it| it.is_error())
                    .unwrap_or_default();
                for batch in Batches::new(partition.records.as_ref().unwrap().as_slice().unwrap())
                    .map(Result::unwrap)
                {
                    for record in batch
                        .records(usize::MAX)
                        .unwrap()
                        .iter()
                        .map(Result::unwrap)
                    {
                        let lent = partition.acquired_records.iter().find(|it| {
                            (it.first_offset..=it.last_offset).contains(&record.offset.get())
                        });
                        fetched.records.extend(lent.map(|it| {
                            format!(
                                "{}{}",
                                String::from_utf8_lossy(record.value.unwrap()),
                                it.delivery_count
                            )
                        }));
                    }
                }
            }
            fetched
        })
    }
}
