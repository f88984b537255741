//! The broker that coordinates a group or a transactional id, and what only it answers.
//!
//! - Where the coordinator is gets asked anew for every try: it moves with its partition's
//!   leadership.
//! - What a coordinator refuses because it is not the one, or not yet, is tried again until the
//!   timeout. So is a request that may be repeated and whose answer got lost. A write is not: it
//!   may have been carried out.

use std::sync::Arc;

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::add_partitions_to_txn::AddPartitionsToTxnRequest;
use ottla_wire::messages::alter_share_group_offsets::AlterShareGroupOffsetsRequest;
use ottla_wire::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use ottla_wire::messages::delete_groups::DeleteGroupsRequest;
use ottla_wire::messages::delete_share_group_offsets::DeleteShareGroupOffsetsRequest;
use ottla_wire::messages::describe_groups::DescribeGroupsRequest;
use ottla_wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use ottla_wire::messages::describe_transactions::DescribeTransactionsRequest;
use ottla_wire::messages::end_txn::EndTxnRequest;
use ottla_wire::messages::find_coordinator::FindCoordinatorRequest;
use ottla_wire::messages::init_producer_id::InitProducerIdRequest;
use ottla_wire::messages::offset_commit::OffsetCommitRequest;
use ottla_wire::messages::offset_delete::OffsetDeleteRequest;
use ottla_wire::messages::offset_fetch::OffsetFetchRequest;
use ottla_wire::messages::share_group_describe::ShareGroupDescribeRequest;
use ottla_wire::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use tokio::time::{Instant, sleep};

use super::address::HostPort;
use super::call::{Answer, Call};
use super::{Client, ClientError, Link, RETRY_BACKOFF, told};

/// The kinds of keys that `FindCoordinator` asks for.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// A broker that coordinates a group or a transactional id.
#[derive(Clone, Debug)]
pub struct Coordinator {
    pub id: i32,
    pub link: Arc<Link>,
}

/// A request about one group or transactional id, which its coordinator answers.
pub trait CoordinatorCall: Call {
    /// Which of the two.
    const KEY_TYPE: i8;
    /// It may be sent again if nobody knows what became of it.
    const IS_REPEATABLE: bool;

    /// The first error of an answer that the coordinator as such may have caused.
    fn refusal(response: &Self::Response<'_>) -> ErrorCode;
}

macro_rules! coordinator_calls {
    (@is_repeatable repeatable) => { true };
    (@is_repeatable write) => { false };
    ($key_type:ident: $($kind:ident $request:ty, |$response:ident| $codes:expr;)*) => {
        $(impl CoordinatorCall for $request {
            const KEY_TYPE: i8 = $key_type;
            const IS_REPEATABLE: bool = coordinator_calls!(@is_repeatable $kind);

            fn refusal($response: &Self::Response<'_>) -> ErrorCode {
                $codes.find(|code| is_retriable(*code)).unwrap_or(ErrorCode::None)
            }
        })*
    };
}

coordinator_calls! {
    TRANSACTION_KEY:
    repeatable InitProducerIdRequest<'_>, |response| std::iter::once(response.error_code);
    repeatable EndTxnRequest<'_>, |response| std::iter::once(response.error_code);
    repeatable DescribeTransactionsRequest<'_>, |response| response.transaction_states.iter().map(|state| state.error_code);
    repeatable AddPartitionsToTxnRequest<'_>, |response| {
        let topics = response.results_by_topic_v3_and_below.iter();
        topics.flat_map(|topic| &topic.results_by_partition).map(|partition| partition.partition_error_code)
    };
}

coordinator_calls! {
    GROUP_KEY:
    repeatable ConsumerGroupDescribeRequest<'_>, |response| response.groups.iter().map(|group| group.error_code);
    repeatable DescribeGroupsRequest<'_>, |response| response.groups.iter().map(|group| group.error_code);
    repeatable ShareGroupDescribeRequest<'_>, |response| response.groups.iter().map(|group| group.error_code);
    repeatable ShareGroupHeartbeatRequest<'_>, |response| std::iter::once(response.error_code);
    repeatable DescribeShareGroupOffsetsRequest<'_>, |response| response.groups.iter().map(|group| group.error_code);
    write AlterShareGroupOffsetsRequest<'_>, |response| std::iter::once(response.error_code);
    write DeleteShareGroupOffsetsRequest<'_>, |response| std::iter::once(response.error_code);
    write DeleteGroupsRequest<'_>, |response| response.results.iter().map(|group| group.error_code);
    write OffsetDeleteRequest<'_>, |response| std::iter::once(response.error_code);
    write OffsetCommitRequest<'_>, |response| {
        let topics = response.topics.iter();
        topics.flat_map(|topic| topic.partitions.iter().map(|partition| partition.error_code))
    };
    repeatable OffsetFetchRequest<'_>, |response| {
        let groups = response.groups.iter().map(|group| group.error_code);
        // Versions 0 and 1 have no error for all.
        let topics = response.topics.iter().flat_map(|topic| &topic.partitions);
        groups
            .chain(std::iter::once(response.error_code))
            .chain(topics.map(|partition| partition.error_code))
    };
}

/// The coordinator is another broker, or none at the moment, or not ready.
pub fn is_elsewhere(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
    )
}

/// Whether the same request may succeed in a moment.
fn is_retriable(code: ErrorCode) -> bool {
    is_elsewhere(code) || code == ErrorCode::ConcurrentTransactions
}

impl Client {
    /// Asks who coordinates the group, until there is one or the timeout is over.
    pub async fn coordinator(&mut self, group: &str) -> Result<Coordinator, ClientError> {
        self.await_coordinator(GROUP_KEY, group).await
    }

    async fn await_coordinator(
        &mut self,
        key_type: i8,
        key: &str,
    ) -> Result<Coordinator, ClientError> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let error = match self.locate(key_type, key).await {
                Err(ClientError::Refused { address, api, code }) if is_elsewhere(code) => {
                    ClientError::Refused { address, api, code }
                }
                outcome => return outcome,
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// As `coordinator`, without a second try.
    pub async fn find_coordinator(&mut self, group: &str) -> Result<Coordinator, ClientError> {
        self.locate(GROUP_KEY, group).await
    }

    async fn locate(&mut self, key_type: i8, key: &str) -> Result<Coordinator, ClientError> {
        let request = FindCoordinatorRequest {
            key: key.into(),
            key_type,
            // The same for brokers that take many keys.
            coordinator_keys: vec![key.into()],
        };
        let answer = self.call_known(&request).await?;
        let response = answer.decode()?;
        let (code, id, host, port) = match response.coordinators.first() {
            Some(one) => (one.error_code, one.node_id, &one.host, one.port),
            None => (
                response.error_code,
                response.node_id,
                &response.host,
                response.port,
            ),
        };
        if code == ErrorCode::TransactionalIdAuthorizationFailed {
            // Also the code of a cluster whose level has no transactions: only the message tells.
            let first = response.coordinators.first();
            told(
                code,
                first
                    .map_or(&response.error_message, |one| &one.error_message)
                    .as_deref(),
            )?;
        }
        answer.check(code)?;
        let port = u16::try_from(port).ok().filter(|port| *port > 0);
        let address = HostPort {
            host: host.to_string(),
            port: port.ok_or(ClientError::UnknownBroker { broker: id })?,
        };
        let link = self.link(id, address);
        Ok(Coordinator { id, link })
    }

    /// Asks the coordinator of a group or a transactional id, wherever it is.
    pub async fn call_coordinator<R: CoordinatorCall>(
        &mut self,
        key: &str,
        request: &R,
    ) -> Result<Answer<R>, ClientError> {
        let deadline = Instant::now() + self.timeout;
        let mut was_there = false;
        let mut is_repeat = false;
        loop {
            let (error, may_try_again) = match self.await_coordinator(R::KEY_TYPE, key).await {
                Ok(coordinator) => match try_at(&coordinator, request).await {
                    Ok(answer) => return Ok(answer.repeated(is_repeat)),
                    Err(error) => {
                        was_there = true;
                        is_repeat |= may_be_carried_out(&error);
                        let may_try_again = may_try_again::<R>(&error);
                        (error, may_try_again)
                    }
                },
                // Whoever was there is waited for, whoever never was is not.
                Err(error) => {
                    let may_try_again = was_there && error.is_transient();
                    (error, may_try_again)
                }
            };
            if !may_try_again || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// The link to a broker at this address; the one that is there, if it is at this address.
    fn link(&mut self, id: i32, address: HostPort) -> Arc<Link> {
        if let Some(link) = self.brokers.get(&id)
            && *link.address() == address
        {
            return Arc::clone(link);
        }
        let link = Arc::new(self.own_link(address));
        self.brokers.insert(id, Arc::clone(&link));
        link
    }
}

async fn try_at<R: CoordinatorCall>(
    coordinator: &Coordinator,
    request: &R,
) -> Result<Answer<R>, ClientError> {
    let answer = coordinator.link.call(request).await?;
    answer.check(R::refusal(&answer.decode()?))?;
    Ok(answer)
}

fn may_try_again<R: CoordinatorCall>(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { code, .. } => is_retriable(*code),
        // It was not sent.
        ClientError::Connect { .. } | ClientError::Handshake { .. } => true,
        error => R::IS_REPEATABLE && error.is_transient(),
    }
}

/// A coordinator that loses its partition, or cannot replicate in time, refuses what it has
/// written.
fn may_be_carried_out(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Refused {
            code: ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator,
            ..
        }
    )
}
