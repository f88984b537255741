//! The one transaction that holds all records of a run.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use ottla_client::Client;
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla_wire::messages::end_txn::EndTxnRequest;
use ottla_wire::messages::init_producer_id::InitProducerIdRequest;

const UNKNOWN: &str =
    "it is not known whether the transaction was committed; check with `ottla txn describe`";

/// The transaction options from the command line.
#[derive(Clone, Debug)]
pub(crate) struct TransactionOptions {
    pub id: String,
    pub timeout: Duration,
}

#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) id: String,
    pub(super) producer: (ProducerId, ProducerEpoch),
    /// The partitions that have been added to the transaction.
    added: BTreeSet<i32>,
}

impl Transaction {
    /// Acquires the transactional id, which aborts any transaction that an earlier producer left
    /// open.
    pub(super) async fn begin(
        client: &mut Client,
        TransactionOptions { id, timeout }: TransactionOptions,
    ) -> Result<Self> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.as_str().into()),
            transaction_timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            ..InitProducerIdRequest::default()
        };
        let answer = client.call_coordinator(&id, &request).await?;
        let response = answer.decode()?;
        if response.error_code == ErrorCode::InvalidTransactionTimeout {
            bail!(
                "--transaction-timeout must be between 1 ms and the brokers' transaction.max.timeout.ms"
            );
        }
        answer.check(response.error_code)?;
        let producer = ProducerId::from_wire(response.producer_id)
            .zip(ProducerEpoch::from_wire(response.producer_epoch));
        Ok(Self {
            producer: producer
                .context("the transaction coordinator returned no valid producer id")?,
            added: BTreeSet::new(),
            id,
        })
    }

    /// Adds the partitions that are not yet part of the transaction.
    pub(super) async fn add(
        &mut self,
        client: &mut Client,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
    ) -> Result<()> {
        let partitions: Vec<_> = partitions.filter(|it| !self.added.contains(it)).collect();
        if partitions.is_empty() {
            return Ok(());
        }
        self.added.extend(&partitions);
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: self.producer.0.get(),
            v3_and_below_producer_epoch: self.producer.1.get(),
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: topic.into(),
                partitions,
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        let answer = client.call_coordinator(&self.id, &request).await?;
        let topics = answer.decode()?.results_by_topic_v3_and_below;
        let partitions = topics.iter().flat_map(|topic| &topic.results_by_partition);
        let mut codes = partitions.map(|it| it.partition_error_code);
        let code = codes.find(|code| code.is_error() && *code != ErrorCode::OperationNotAttempted);
        let code = code.unwrap_or_default();
        check_fenced(code)?;
        Ok(answer.check(code)?)
    }

    /// Commits or aborts the transaction. Does nothing if it has no records.
    pub(super) async fn end(&self, client: &mut Client, is_commit: bool) -> Result<()> {
        if self.added.is_empty() {
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: self.producer.0.get(),
            producer_epoch: self.producer.1.get(),
            committed: is_commit,
        };
        let answer = client.call_coordinator(&self.id, &request).await;
        let answer = answer.context(UNKNOWN)?;
        let code = answer.decode()?.error_code;
        // If the request was retried, the first attempt may have succeeded.
        let outcome = if answer.is_repeat() {
            UNKNOWN
        } else {
            "the transaction was not committed"
        };
        check_fenced(code).context(outcome)?;
        Ok(answer.check(code)?)
    }
}

/// Fails with an explanation if the code means that this producer was fenced.
pub(super) fn check_fenced(code: ErrorCode) -> Result<()> {
    match code {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => Err(anyhow!(
            "it took longer than --transaction-timeout, an operator has aborted it, or another \
             producer has taken the transactional id ({})",
            code.name()
        )),
        _ => Ok(()),
    }
}
