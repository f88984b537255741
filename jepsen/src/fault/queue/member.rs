//! A member of the share group. In each step it borrows records of one partition, works on them,
//! and acknowledges them.
//!
//! It keeps fetching while its heartbeats fail, as stock clients do. An acknowledgement of unknown
//! outcome ends its process.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla::clock;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use tokio::time::sleep;

use super::session::Session;
use super::{COORDINATOR_WITHIN, GROUP, RETRY_PAUSE, coordinator};
use crate::fault::client::CallError;
use crate::fault::outcome::OperationError;
use crate::fault::shared::{Shared, TOPIC};
use crate::fault::topic::accepted;
use crate::history::{Key, Kind, Note, Offset, Value};
use crate::queue::{Acknowledgement, LOCK, Lent, Loan, Operation};
use crate::rng::Rng;
use crate::txn::Thread;

const HEARTBEAT_EVERY: Duration = Duration::from_millis(500);
/// Every member releases the multiples of this value, so they reach the delivery limit.
const POISON: i64 = 97;
const WORK_MS_MAX: u64 = 30;
/// Small loans make many operations during the faults, and large ones finish the backlog
/// afterwards.
const RECORDS_MAX: u64 = 6;
const FINAL_RECORDS_MAX: u64 = 200;

#[derive(Debug)]
pub(in crate::fault) struct Member {
    shared: Rc<Shared>,
    rng: Rng,
    /// The thread's `number` is that of the member's current process.
    thread: Thread,
    id: String,
    epoch: i32,
    assignment: Vec<Key>,
    next_heartbeat: Duration,
    sessions: BTreeMap<i32, Session>,
}

impl Member {
    pub(in crate::fault) fn new(shared: Rc<Shared>, thread: Thread, mut rng: Rng) -> Self {
        Self {
            id: format!("{:016x}", rng.next_u64()),
            shared,
            rng,
            thread,
            epoch: 0,
            assignment: Vec::new(),
            next_heartbeat: Duration::ZERO,
            sessions: BTreeMap::new(),
        }
    }

    pub(in crate::fault) async fn step(&mut self) {
        if clock::uptime() >= self.next_heartbeat {
            match self.heartbeat().await {
                Err(OperationError::Refused(
                    ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch,
                )) => self.epoch = 0,
                Err(error) => self.examine(&error),
                Ok(()) => {}
            }
            self.next_heartbeat = clock::uptime() + HEARTBEAT_EVERY;
        }
        self.record(Kind::Invoke, &Operation::Borrow(None), None);
        match self.borrow().await {
            Ok((mut session, loan)) => {
                self.record(Kind::Ok, &Operation::Borrow(Some(loan.clone())), None);
                if loan.records.is_empty() || self.work(&mut session, &loan).await {
                    self.sessions.insert(session.node, session);
                }
            }
            Err(error) => {
                self.record(Kind::Fail, &Operation::Borrow(None), Some(&error));
                self.examine(&error);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    pub(super) fn report_dead_letters(&self, values: Vec<Value>) {
        self.record(Kind::Invoke, &Operation::DeadLetters(Vec::new()), None);
        self.record(Kind::Ok, &Operation::DeadLetters(values), None);
    }

    async fn heartbeat(&mut self) -> Result<(), OperationError> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
        };
        let node = coordinator(&self.shared).await?;
        let answer = self.shared.ask(node, &request, COORDINATOR_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let partitions = assignment
                .topic_partitions
                .iter()
                .flat_map(|topic| &topic.partitions);
            self.assignment = partitions
                .map(|index| Key(index.unsigned_abs().into()))
                .collect();
        }
        Ok(())
    }

    async fn borrow(&mut self) -> Result<(Session, Loan), OperationError> {
        let chosen = self.rng.index(self.assignment.len().max(1));
        let key = *self
            .assignment
            .get(chosen)
            .ok_or(OperationError::NoLeader)?;
        let node = self
            .shared
            .view
            .borrow()
            .leader(key)
            .ok_or(OperationError::NoLeader)?;
        let mut session = match self.sessions.remove(&node) {
            Some(session) => session,
            None => Session::connect(&self.shared, node, &self.id).await?,
        };
        let most = if self.shared.is_over() {
            FINAL_RECORDS_MAX
        } else {
            RECORDS_MAX
        };
        let loan = session
            .borrow(key, 1 + self.rng.below(most), self.rng.chance(50))
            .await?;
        Ok((session, loan))
    }

    /// Returns whether the session can be used again.
    async fn work(&mut self, session: &mut Session, loan: &Loan) -> bool {
        match self.rng.below(100) {
            // The member is killed, and a new one takes its place.
            0..3 => {
                *self = Self::new(Rc::clone(&self.shared), self.thread, self.rng.fork());
                return false;
            }
            // The member stalls until its locks expire.
            3..8 => sleep(LOCK * 11 / 10).await,
            // The member works for longer than one lock lasts, but renews in time.
            8..16 => {
                sleep(LOCK * 3 / 10).await;
                let renewals = loan
                    .records
                    .iter()
                    .map(|one| (one.offset, Acknowledgement::Renew));
                if !self
                    .acknowledge(session, loan.key, renewals.collect())
                    .await
                {
                    return false;
                }
                sleep(LOCK * 8 / 10).await;
            }
            _ => sleep(Duration::from_millis(self.rng.below(WORK_MS_MAX))).await,
        }
        let verdicts = loan
            .records
            .iter()
            .map(|one| (one.offset, self.verdict(one)))
            .collect();
        self.acknowledge(session, loan.key, verdicts).await
    }

    fn verdict(&mut self, record: &Lent) -> Acknowledgement {
        if record.value.0 % POISON == 0 || self.rng.chance(5) {
            Acknowledgement::Release
        } else if self.rng.chance(2) {
            Acknowledgement::Reject
        } else {
            Acknowledgement::Accept
        }
    }

    /// Returns whether the outcome is known.
    async fn acknowledge(
        &mut self,
        session: &mut Session,
        key: Key,
        all: Vec<(Offset, Acknowledgement)>,
    ) -> bool {
        let operation = Operation::Acknowledge(key, all.clone());
        self.record(Kind::Invoke, &operation, None);
        let error = session.acknowledge(key, &all).await.err();
        let kind = match &error {
            None => Kind::Ok,
            // A leader that has reloaded the state rejects offsets as invalid if it has not lent
            // them yet.
            Some(OperationError::Refused(
                ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest,
            )) => Kind::Fail,
            Some(error) => {
                self.examine(error);
                Kind::Info
            }
        };
        self.record(kind, &operation, error.as_ref());
        if kind == Kind::Info {
            self.thread.number += self.thread.count;
        }
        kind != Kind::Info
    }

    /// An answer that no fault explains is a problem of the run.
    fn examine(&self, error: &OperationError) {
        let is_explained = match error {
            OperationError::Refused(code) => code.is_retriable(),
            OperationError::Call(cause) => !matches!(cause, CallError::Garbled(_)),
            OperationError::NoLeader => true,
        };
        if is_explained {
            self.shared.stale.notify_waiters();
        } else {
            self.shared
                .problem(format!("a member of the share group got {error}"));
        }
    }

    fn record(&self, kind: Kind, operation: &Operation, error: Option<&OperationError>) {
        let notes = error.iter().map(|error| Note::Error(error.datum()));
        let mut recorder = self.shared.recorder.borrow_mut();
        recorder.client(
            self.thread.number,
            kind,
            operation.action(),
            notes.collect(),
        );
    }
}
