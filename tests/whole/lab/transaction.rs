//! A transactional producer over the raw client, for a single node. It uses version 1 of the
//! transaction protocol, in which a transaction can be open without a record.

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use ottla::wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla::wire::messages::end_txn::EndTxnRequest;
use ottla::wire::messages::find_coordinator::FindCoordinatorRequest;
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;
use ottla::wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_storage::batch::{BatchBuilder, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use super::client::Client;
use super::records::produce_request;
use super::{Lab, until, until_answer};

/// Writes to partition 0 of the topic `t`.
pub(crate) struct Transactor {
    client: Client,
    id: &'static str,
    producer: i64,
    epoch: i16,
    sequence: i32,
}

impl Transactor {
    pub(crate) fn start(lab: &Lab, id: &'static str) -> Self {
        let mut client = lab.connect(1);
        for key_type in [0, 1] {
            let find = FindCoordinatorRequest {
                key: id.into(),
                key_type,
                ..FindCoordinatorRequest::default()
            };
            until("there is a coordinator", || {
                client.call(2, &find, |it| !it.error_code.is_error())
            });
        }
        let init = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 600_000,
            ..InitProducerIdRequest::default()
        };
        let ask = || {
            client.call(4, &init, |it| {
                (it.error_code, it.producer_id, it.producer_epoch)
            })
        };
        let (_, producer, epoch) = until_answer(ask, |it| !it.0.is_error());
        Self {
            client,
            id,
            producer,
            epoch,
            sequence: 0,
        }
    }

    /// Adds the partition to the transaction, which begins it.
    pub(crate) fn begin(&mut self) -> ErrorCode {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.into(),
            v3_and_below_producer_id: self.producer,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: "t".into(),
                partitions: vec![0],
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        self.client.call(3, &request, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
    }

    pub(crate) fn write(&mut self, value: &str) -> ErrorCode {
        let stamp = ProducerStamp {
            id: ProducerId::from_wire(self.producer).unwrap(),
            epoch: ProducerEpoch::from_wire(self.epoch).unwrap(),
            base_sequence: Sequence::from_wire(self.sequence),
        };
        let mut batch = BatchBuilder::new().transactional(true).producer(stamp);
        let record = NewRecord {
            key: Some(value.as_bytes()),
            value: Some(value.as_bytes()),
            timestamp: wall(),
            ..NewRecord::default()
        };
        batch.append(&record).unwrap();
        let records = batch.build().unwrap();
        let mut request = produce_request("t", -1, &records);
        request.transactional_id = Some(self.id.into());
        let code = self.client.call(9, &request, |it| {
            it.responses[0].partition_responses[0].error_code
        });
        self.sequence += i32::from(!code.is_error());
        code
    }

    /// Adds this offset of the group `g` to the transaction.
    pub(crate) fn send_offset(&mut self, offset: i64) -> ErrorCode {
        let add = AddOffsetsToTxnRequest {
            transactional_id: self.id.into(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            group_id: "g".into(),
        };
        let code = self.client.call(2, &add, |it| it.error_code);
        if code.is_error() {
            return code;
        }
        let commit = TxnOffsetCommitRequest {
            transactional_id: self.id.into(),
            group_id: "g".into(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".into(),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..TxnOffsetCommitRequestPartition::default()
                }],
                ..TxnOffsetCommitRequestTopic::default()
            }],
            ..TxnOffsetCommitRequest::default()
        };
        self.client
            .call(2, &commit, |it| it.topics[0].partitions[0].error_code)
    }

    pub(crate) fn commit(&mut self) -> ErrorCode {
        self.end(true)
    }

    pub(crate) fn abort(&mut self) -> ErrorCode {
        self.end(false)
    }

    fn end(&mut self, committed: bool) -> ErrorCode {
        let request = EndTxnRequest {
            transactional_id: self.id.into(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            committed,
        };
        self.client.call(3, &request, |it| it.error_code)
    }
}
