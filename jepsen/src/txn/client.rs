//! Requests to leaders and coordinators: one at a time, over one connection to each node.
//!
//! A connection that had a request without an answer is not used again. The request may still
//! arrive at any later time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FindCoordinatorRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use tokio::time::{Instant, sleep, timeout};

use super::{COORDINATOR_MOVE, Run};
use crate::fault::link::{self, Link};
use crate::frames::{decode, encode, text};
use crate::history::{Datum, Key, Note};

const CONNECT_WITHIN: Duration = Duration::from_millis(500);
/// The timeout for an answer. It is shorter than many pauses and cuts, so that some requests arrive
/// after their retries.
const ANSWER_WITHIN: Duration = Duration::from_millis(1200);
/// How long a request is retried, which is longer than a failover takes. The pause doubles after
/// each attempt.
const REPEATED_FOR: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(5);
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(100);
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The errors that mean that a producer's epoch or transaction is over.
const FENCED: [ResponseError; 4] = [
    ResponseError::ProducerFenced,
    ResponseError::InvalidProducerEpoch,
    ResponseError::InvalidTxnState,
    ResponseError::TransactionAbortable,
];
/// The errors that mean that a member or its generation is gone.
const STALE: [ResponseError; 4] = [
    ResponseError::UnknownMemberId,
    ResponseError::IllegalGeneration,
    ResponseError::FencedMemberEpoch,
    ResponseError::StaleMemberEpoch,
];
/// The other errors that a healthy node may return and that retrying does not fix. A deposed leader
/// that does not know it yet may lack a producer's last batch.
const EXPECTED: [ResponseError; 2] = [
    ResponseError::RebalanceInProgress,
    ResponseError::OutOfOrderSequenceNumber,
];

/// A coordinator does not know the producer. Either it has been replaced and does not know that yet,
/// or the transactional id is lost.
const UNKNOWN_ID: ResponseError = ResponseError::InvalidProducerIdMapping;

/// Why a request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RequestError {
    #[error("not sent: {0}")]
    Unsent(String),
    #[error("no answer: {0}")]
    Unanswered(String),
    #[error("{0}")]
    Refused(ResponseError),
}

impl RequestError {
    pub(super) fn is_fenced(&self) -> bool {
        matches!(self, Self::Refused(code) if FENCED.contains(code))
    }

    pub(super) fn is_stale_member(&self) -> bool {
        matches!(self, Self::Refused(code) if STALE.contains(code))
    }

    pub(super) fn is_retriable(&self) -> bool {
        match self {
            Self::Unsent(_) | Self::Unanswered(_) => true,
            Self::Refused(code) => {
                code.is_retriable() || *code == ResponseError::ConcurrentTransactions
            }
        }
    }

    /// Whether the request may have had an effect, or may still have one. For example, a
    /// coordinator that is deposed while its record waits for the followers answers
    /// `NOT_COORDINATOR`, but the record may survive.
    fn is_unclear(&self) -> bool {
        match self {
            Self::Unsent(_)
            | Self::Refused(
                ResponseError::ConcurrentTransactions | ResponseError::CoordinatorLoadInProgress,
            ) => false,
            Self::Unanswered(_) | Self::Refused(_) => !self.is_fenced(),
        }
    }

    /// The error as the history records it.
    pub(super) fn note(&self) -> Note {
        Note::Error(Datum::Text(self.to_string()))
    }
}

/// The recipient of a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target<'a> {
    Leader(Key),
    GroupCoordinator(&'a str),
    TransactionCoordinator(&'a str),
}

/// A request, and how its answer is read.
pub(super) struct Call<'a, R: Request> {
    to: Target<'a>,
    version: i16,
    request: R,
    /// Extracts the first error code of an answer, or `None` if the answer lacks the requested
    /// item.
    code: fn(&R::Response) -> Option<i16>,
    within: Duration,
    /// The transactional id whose coordinator has to accept the request.
    transactional_id: Option<&'a str>,
}

impl<'a, R: Request> Call<'a, R> {
    pub(super) fn new(
        to: Target<'a>,
        version: i16,
        request: R,
        code: fn(&R::Response) -> Option<i16>,
    ) -> Self {
        let transactional_id = match to {
            Target::TransactionCoordinator(id) => Some(id),
            Target::Leader(_) | Target::GroupCoordinator(_) => None,
        };
        Self {
            to,
            version,
            request,
            code,
            within: ANSWER_WITHIN,
            transactional_id,
        }
    }

    /// Marks a request that its recipient checks with the coordinator of this transactional id.
    pub(super) fn in_transaction(mut self, id: &'a str) -> Self {
        self.transactional_id = Some(id);
        self
    }

    /// Extends the timeout by the time for which the node may hold the request.
    pub(super) fn held(mut self, held: Duration) -> Self {
        self.within += held;
        self
    }
}

/// A client with one connection to each node.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) run: Rc<dyn Run>,
    connections: BTreeMap<i32, Link>,
    /// The last node that was named as the coordinator, and whether the client still believes that.
    /// A client has only one coordinator.
    coordinator: Option<(i32, bool)>,
    correlation_id: i32,
    /// The number of failed attempts that may nevertheless have had an effect.
    pub(super) unclear_count: u64,
}

impl Client {
    pub(super) fn new(run: &Rc<dyn Run>) -> Self {
        Self {
            run: Rc::clone(run),
            connections: BTreeMap::new(),
            coordinator: None,
            correlation_id: 0,
            unclear_count: 0,
        }
    }

    pub(super) fn topic(&self) -> TopicName {
        TopicName(StrBytes::from_static_str(self.run.topic().0))
    }

    /// Repeats a request for as long as that may help, within a limit.
    pub(super) async fn insist<R: Request>(
        &mut self,
        call: &Call<'_, R>,
    ) -> Result<R::Response, RequestError> {
        let until = Instant::now() + REPEATED_FOR;
        let mut pause = PAUSE_MIN;
        loop {
            match self.ask(call).await {
                Err(error) if error.is_retriable() && Instant::now() < until => {}
                result => return result,
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// One attempt.
    pub(super) async fn ask<R: Request>(
        &mut self,
        call: &Call<'_, R>,
    ) -> Result<R::Response, RequestError> {
        let result = match self.find(call.to).await {
            Ok(node) => match (self.ask_node(node, call).await, call.transactional_id) {
                (Err(RequestError::Refused(UNKNOWN_ID)), Some(id)) => {
                    Err(self.judge_unknown_id(node, call.to, id).await)
                }
                (result, _) => result,
            },
            Err(error) => Err(RequestError::Unsent(error.to_string())),
        };
        if let Err(error) = &result {
            self.unclear_count += u64::from(error.is_unclear());
            let is_busy = matches!(
                error,
                RequestError::Refused(
                    ResponseError::ConcurrentTransactions | ResponseError::UnstableOffsetCommit
                )
            );
            match (call.to, &mut self.coordinator) {
                _ if is_busy || !error.is_retriable() => {}
                (Target::Leader(_), _) => self.run.doubt_leaders(),
                (_, Some((_, is_believed))) => *is_believed = false,
                (_, None) => {}
            }
        }
        result
    }

    async fn find(&mut self, to: Target<'_>) -> Result<i32, RequestError> {
        let (key_type, key) = match to {
            Target::Leader(key) => return leader(&*self.run, key).map(|(node, _)| node),
            Target::GroupCoordinator(group) => (0, group),
            Target::TransactionCoordinator(id) => (1, id),
        };
        if let Some((node, true)) = self.coordinator {
            return Ok(node);
        }
        let call = find_coordinator(to, key_type, key);
        let node = self.ask_node(self.run.any_node(), &call).await?.node_id.0;
        let before = self.coordinator.replace((node, true));
        if key_type == 1 && before.is_some_and(|(before, _)| before != node) {
            self.run.meet(COORDINATOR_MOVE);
        }
        Ok(node)
    }

    /// Asks all nodes for the coordinator of `id`, after `node` has answered [`UNKNOWN_ID`]. That is
    /// a problem unless the coordinator has just moved.
    async fn judge_unknown_id(&mut self, node: i32, to: Target<'_>, id: &str) -> RequestError {
        let mut nodes = BTreeSet::new();
        while nodes.insert(self.run.any_node()) {}
        let call = find_coordinator(to, 1, id);
        let mut named = BTreeMap::new();
        for asked in &nodes {
            match self.ask_node(*asked, &call).await {
                Ok(told) => named.insert(*asked, Some(told.node_id.0)),
                Err(RequestError::Refused(_)) => named.insert(*asked, None),
                Err(_) => None,
            };
        }
        let is_coordinator = matches!(to, Target::TransactionCoordinator(_));
        match agreed_coordinator(node, nodes.len(), &named) {
            Some(agreed) if agreed == node || !is_coordinator => {
                let problem = format!(
                    "node {node} answers {UNKNOWN_ID} for {id}, whose coordinator is node {agreed}"
                );
                self.run.problem(problem);
                RequestError::Refused(UNKNOWN_ID)
            }
            _ => RequestError::Refused(ResponseError::NotCoordinator),
        }
    }

    async fn ask_node<R: Request>(
        &mut self,
        node: i32,
        call: &Call<'_, R>,
    ) -> Result<R::Response, RequestError> {
        let run = Rc::clone(&self.run);
        let wrong = |what: &dyn std::fmt::Display| {
            let problem = format!(
                "API {} version {} at node {node}: {what}",
                R::KEY,
                call.version
            );
            run.problem(problem.clone());
            RequestError::Unanswered(problem)
        };
        self.correlation_id = self.correlation_id.wrapping_add(1) & i32::MAX;
        let frame = encode(&call.request, call.version, self.correlation_id)
            .map_err(|error| wrong(&error))?;
        let mut stream = self.connection(node).await?;
        let producing = |is_under_way| match call.to {
            Target::Leader(key) if R::KEY == ProduceRequest::KEY => {
                run.producing(node, key, is_under_way);
            }
            _ => {}
        };
        producing(true);
        let answer = timeout(call.within, exchange(&mut stream, &frame)).await;
        producing(false);
        let answer = answer.unwrap_or_else(|late| Err(late.into()));
        let answer = answer.map_err(|error| RequestError::Unanswered(error.to_string()))?;
        let response = decode::<R>(call.version, self.correlation_id, answer)
            .map_err(|error| wrong(&error))?;
        self.connections.insert(node, stream);
        let code = (call.code)(&response).ok_or_else(|| wrong(&"the answer is about nothing"))?;
        let Some(code) = ResponseError::try_from_code(code) else {
            return Ok(response);
        };
        let refusal = RequestError::Refused(code);
        if !(refusal.is_retriable()
            || refusal.is_fenced()
            || refusal.is_stale_member()
            || EXPECTED.contains(&code)
            || (code == UNKNOWN_ID && call.transactional_id.is_some()))
        {
            wrong(&code);
        }
        Err(refusal)
    }

    /// Takes the connection to a node. A connection that is known to be closed is replaced, because
    /// a request on it would have an unknown outcome although no node received it.
    async fn connection(&mut self, node: i32) -> Result<Link, RequestError> {
        if let Some(mut open) = self.connections.remove(&node)
            && link::is_open(&mut open)
        {
            return Ok(open);
        }
        let connecting = async {
            let address = self.run.address(node).ok_or(io::ErrorKind::NotFound)?;
            link::connect(address, CONNECT_WITHIN).await
        };
        let connected = connecting.await;
        connected.map_err(|error| RequestError::Unsent(format!("connect to node {node}: {error}")))
    }
}

fn find_coordinator<'a>(
    to: Target<'a>,
    key_type: i8,
    key: &str,
) -> Call<'a, FindCoordinatorRequest> {
    let request = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_key(text(key));
    Call::new(to, 3, request, |told| Some(told.error_code))
}

/// The coordinator that all answers in `named` name, if they come from `node` and from a majority.
fn agreed_coordinator(node: i32, nodes: usize, named: &BTreeMap<i32, Option<i32>>) -> Option<i32> {
    let own = (*named.get(&node)?)?;
    (2 * named.len() > nodes && named.values().all(|it| *it == Some(own))).then_some(own)
}

async fn exchange(stream: &mut Link, frame: &[u8]) -> io::Result<Bytes> {
    stream.write_all(frame).await?;
    stream.flush().await?;
    let size = usize::try_from(stream.read_i32().await?).ok();
    let size = size.filter(|size| *size <= ANSWER_BYTES_MAX);
    let mut answer = vec![0; size.ok_or(io::ErrorKind::InvalidData)?];
    stream.read_exact(&mut answer).await?;
    Ok(answer.into())
}

/// A key's leader and leader epoch.
pub(super) fn leader(run: &dyn Run, key: Key) -> Result<(i32, i32), RequestError> {
    run.leader(key)
        .ok_or_else(|| RequestError::Unsent("no leader is known".to_owned()))
}

/// The first code that is an error, or else 0. Returns `None` if there are no codes.
pub(super) fn first_error(codes: impl IntoIterator<Item = i16>) -> Option<i16> {
    codes
        .into_iter()
        .reduce(|first, code| if first == 0 { code } else { first })
}

pub(super) fn partition(key: Key) -> i32 {
    i32::try_from(key.0).unwrap_or(i32::MAX)
}

pub(super) fn key_of(partition: i32) -> Key {
    Key(partition.unsigned_abs().into())
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wrong `fail` would make the checker report an aborted read in a healthy log.
    #[test]
    fn only_what_proves_that_nothing_was_done_is_clear() {
        let clear = [
            RequestError::Unsent(String::new()),
            RequestError::Refused(ResponseError::ConcurrentTransactions),
            RequestError::Refused(ResponseError::ProducerFenced),
        ];
        let unclear = [
            RequestError::Unanswered(String::new()),
            RequestError::Refused(ResponseError::NotCoordinator),
            RequestError::Refused(ResponseError::CoordinatorNotAvailable),
            RequestError::Refused(ResponseError::UnknownServerError),
        ];
        assert!(!clear.iter().any(RequestError::is_unclear));
        assert!(unclear.iter().all(RequestError::is_unclear));
    }

    /// A replaced coordinator that did not know a new transactional id made a correct run invalid.
    /// Node 1 has refused the id.
    #[test]
    fn an_unknown_id_counts_only_while_the_nodes_agree_on_its_coordinator() {
        for (nodes, named, expected) in [
            (1, &[(1, Some(1))][..], Some(1)),
            (3, &[(1, Some(1)), (2, Some(1)), (3, Some(1))], Some(1)),
            (3, &[(1, Some(1)), (3, Some(1))], Some(1)),
            (3, &[(1, Some(1)), (3, Some(2))], None),
            (3, &[(1, Some(1)), (3, None)], None),
            (3, &[(1, Some(1))], None),
            (3, &[(2, Some(2)), (3, Some(2))], None),
        ] {
            let named = named.iter().copied().collect();
            assert_eq!(agreed_coordinator(1, nodes, &named), expected, "{named:?}");
        }
    }
}
