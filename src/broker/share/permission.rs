//! Decides whether this broker has permission to deliver records to a member of a share group.
//! Pure: it uses no I/O and no clock.
//!
//! Some clients fetch from all leaders at once and merge the responses. Lock timeouts then run
//! while the records wait in the client, and a record that must be delivered alone ends up in one
//! poll with other records. So before a broker delivers, it asks the other brokers for permission.
//!
//! - A broker may object to a request while the member is processing records from the objecting
//!   broker (see `CrossBrokerDeliveryMode`).
//! - A broker also objects if it has a conflicting request of its own, and it last had permission
//!   before the asking broker did.
//! - A broker that agrees to a conflicting request loses its own pending request, and must ask
//!   again. So two conflicting requests never both succeed.
//! - Brokers stop asking about a member that keeps acknowledging quickly, so fast consumers cause
//!   no extra requests.
//! - A permission is not a lock that must be released. A lost message can cause a redelivery, but
//!   cannot block a member.

use std::time::Duration;

use ottla_storage::time::MonoMillis;

/// Before a broker delivers records to a share group's member, it asks the other brokers for
/// permission. It normally stops asking once the member has made this many fetches in a row without
/// a slow acknowledgement or a redelivery.
const FAST_FETCHES_TO_STOP_ASKING_PEERS: u32 = 8;
/// An acknowledgement is slow if it arrives more than `lock_duration / SLOW_ACK_THRESHOLD_DIVISOR`
/// after the delivery. That is 300 ms for a 30 s lock.
const SLOW_ACK_THRESHOLD_DIVISOR: u32 = 100;
/// When refused permission to deliver records, a broker pauses before it asks again. Each refusal
/// in a row adds this much, up to a limit.
const RETRY_PAUSE_STEP: Duration = Duration::from_millis(10);
const RETRY_PAUSE_STEPS_MAX: u32 = 25;

/// The kind of records on which a member holds acquisition locks at this broker. A `LoneRecord` had
/// to be delivered without any other record, and the member holds no other record at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LockedRecordsKind {
    Nothing,
    Records,
    LoneRecord,
}

/// How strictly a fetch's records are kept apart from the records that other brokers deliver to the
/// same member. If the fetches on two brokers have different values, the stricter value applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CrossBrokerDeliveryMode {
    #[default]
    Together = 0,
    /// If another broker has delivered records to the member, this broker delivers only after the
    /// member has sent that broker an acknowledgement. A lock renewal counts as an acknowledgement,
    /// so a member can still work on many slow records at once.
    InTurn = 1,
    /// A broker delivers records to the member only once the member holds no acquisition locks on
    /// records from other brokers.
    Isolated = 2,
}

impl CrossBrokerDeliveryMode {
    pub(super) fn from_code(code: i8) -> Option<Self> {
        [Self::Together, Self::InTurn, Self::Isolated]
            .into_iter()
            .find(|mode| *mode as i8 == code)
    }
}

/// A broker's request for permission to deliver records to a member. If two requests conflict, the
/// lower one by `Ord` goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliveryPermissionRequest {
    pub(super) last_turn: i64,
    pub(super) broker: i32,
    pub(super) mode: CrossBrokerDeliveryMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PermissionAnswer {
    Agreed,
    /// The asking broker must not deliver now: the share group's member is still processing records
    /// from this broker, or is about to get some.
    Busy,
    /// The asking broker must wait, because this broker also wants to deliver records and has
    /// priority. This broker should now ask again for its own permission to deliver.
    Outranked,
}

#[derive(Clone, Copy, Debug, Default)]
enum PermissionPhase {
    #[default]
    Idle,
    Waiting {
        request: DeliveryPermissionRequest,
        has_yielded: bool,
    },
    Lending(CrossBrokerDeliveryMode),
}

/// This broker's state for one member, used to agree with the other brokers on which broker
/// delivers records to the member next.
#[derive(Debug, Default)]
pub(super) struct DeliveryPermissionState {
    phase: PermissionPhase,
    /// When the other brokers last allowed this broker to deliver, as a Lamport timestamp. If two
    /// brokers ask for permission at the same time and their requests conflict, the broker with the
    /// lower `last_turn` goes first.
    last_turn: i64,
    highest_seen: i64,
    /// Whether, since this broker last got permission, another broker has asked that its deliveries
    /// to the member be kept apart from this broker's. If so, this broker must ask for permission
    /// even for a delivery in the mode `CrossBrokerDeliveryMode::Together`.
    is_contested: bool,
    refusal_count: u32,
    fast_fetch_count: u32,
    /// The delivery mode of the latest fetch that delivered records. The next two fields describe
    /// the same fetch.
    lent_with: CrossBrokerDeliveryMode,
    lent_at: MonoMillis,
    awaits_acknowledgement: bool,
}

impl DeliveryPermissionState {
    /// Returns the request with which to ask the other brokers for permission to deliver records,
    /// or `None` if no permission is needed. `is_rationed` means that the next record has failed so
    /// often that its fetch is limited to one or a few records.
    pub(super) fn request_permission_if_needed(
        &mut self,
        broker: i32,
        is_rationed: bool,
    ) -> Option<DeliveryPermissionRequest> {
        let mode = if is_rationed {
            CrossBrokerDeliveryMode::Isolated
        } else if self.fast_fetch_count < FAST_FETCHES_TO_STOP_ASKING_PEERS {
            CrossBrokerDeliveryMode::InTurn
        } else {
            CrossBrokerDeliveryMode::Together
        };
        if matches!(self.phase, PermissionPhase::Lending(won) if won >= mode) {
            return None;
        }
        if mode == CrossBrokerDeliveryMode::Together && !self.is_contested {
            self.phase = PermissionPhase::Lending(mode);
            return None;
        }
        let request = DeliveryPermissionRequest {
            last_turn: self.last_turn,
            broker,
            mode,
        };
        self.phase = PermissionPhase::Waiting {
            request,
            has_yielded: false,
        };
        Some(request)
    }

    /// Called after this broker has asked the other brokers for permission to deliver records to a
    /// member. `has_objection` says whether any of them objected. Returns whether this broker may
    /// now deliver.
    pub(super) fn finish_permission_request(&mut self, has_objection: bool) -> bool {
        match self.phase {
            PermissionPhase::Waiting {
                request,
                has_yielded,
            } if !has_yielded && !has_objection => {
                self.phase = PermissionPhase::Lending(request.mode);
                self.last_turn = self.last_turn.max(self.highest_seen).saturating_add(1);
                self.is_contested = false;
                self.refusal_count = 0;
                true
            }
            _ => {
                self.refusal_count = RETRY_PAUSE_STEPS_MAX.min(self.refusal_count + 1);
                false
            }
        }
    }

    pub(super) fn permission_retry_pause(&self) -> Duration {
        RETRY_PAUSE_STEP * self.refusal_count
    }

    /// Drops this broker's permission to deliver, or its pending request for it. Called when the
    /// fetch ends or has nothing to deliver.
    pub(super) fn release_permission(&mut self) {
        self.phase = PermissionPhase::Idle;
    }

    pub(super) fn answer_permission_request(
        &mut self,
        other: DeliveryPermissionRequest,
        holding: LockedRecordsKind,
    ) -> PermissionAnswer {
        self.highest_seen = self.highest_seen.max(other.last_turn);
        self.is_contested |= other.mode > CrossBrokerDeliveryMode::Together;
        let is_busy = match (holding, self.lent_with.max(other.mode)) {
            (LockedRecordsKind::Nothing, _)
            | (LockedRecordsKind::Records, CrossBrokerDeliveryMode::Together) => false,
            (LockedRecordsKind::Records, CrossBrokerDeliveryMode::InTurn) => {
                self.awaits_acknowledgement
            }
            (LockedRecordsKind::Records, CrossBrokerDeliveryMode::Isolated)
            | (LockedRecordsKind::LoneRecord, _) => true,
        };
        if is_busy {
            return PermissionAnswer::Busy;
        }
        let conflicts =
            |own: CrossBrokerDeliveryMode| own.max(other.mode) > CrossBrokerDeliveryMode::Together;
        match self.phase {
            PermissionPhase::Lending(own) if conflicts(own) => PermissionAnswer::Busy,
            PermissionPhase::Waiting { request, .. }
                if conflicts(request.mode) && request < other =>
            {
                PermissionAnswer::Outranked
            }
            PermissionPhase::Waiting { request, .. } if conflicts(request.mode) => {
                self.phase = PermissionPhase::Waiting {
                    request,
                    has_yielded: true,
                };
                PermissionAnswer::Agreed
            }
            _ => PermissionAnswer::Agreed,
        }
    }

    /// Notes that a fetch has delivered records. `has_repeats` says whether any of them was a
    /// redelivery.
    pub(super) fn note_delivery(&mut self, now: MonoMillis, has_repeats: bool) {
        if let PermissionPhase::Lending(mode) = self.phase {
            self.lent_with = mode;
        }
        self.lent_at = now;
        self.awaits_acknowledgement = true;
        self.fast_fetch_count = if has_repeats {
            0
        } else {
            self.fast_fetch_count.saturating_add(1)
        };
    }

    pub(super) fn note_acknowledgement(&mut self, now: MonoMillis, lock_duration: Duration) {
        self.awaits_acknowledgement = false;
        if now.since(self.lent_at) > lock_duration / SLOW_ACK_THRESHOLD_DIVISOR {
            self.fast_fetch_count = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK_DURATION: Duration = Duration::from_secs(30);

    /// Simulates a fetch to which no other broker objects. Returns whether this broker had to ask
    /// the others for permission.
    fn simulate_fetch(state: &mut DeliveryPermissionState, has_repeats: bool) -> bool {
        let has_asked = state.request_permission_if_needed(1, false).is_some();
        assert!(!has_asked || state.finish_permission_request(false));
        state.note_delivery(MonoMillis::ZERO, has_repeats);
        state.release_permission();
        has_asked
    }

    fn state_after_fast_fetches() -> DeliveryPermissionState {
        let mut state = DeliveryPermissionState::default();
        for _ in 0..FAST_FETCHES_TO_STOP_ASKING_PEERS {
            assert!(simulate_fetch(&mut state, false));
        }
        assert!(!simulate_fetch(&mut state, false));
        state
    }

    fn request_from_other_broker(mode: CrossBrokerDeliveryMode) -> DeliveryPermissionRequest {
        DeliveryPermissionRequest {
            last_turn: 0,
            broker: 2,
            mode,
        }
    }

    #[test]
    fn permission_is_needed_again_after_a_slow_ack_a_redelivery_or_a_request_from_a_peer() {
        let mut slow = state_after_fast_fetches();
        slow.note_acknowledgement(MonoMillis::from_millis(1000), LOCK_DURATION);
        let mut failing = state_after_fast_fetches();
        simulate_fetch(&mut failing, true);
        let mut contested = state_after_fast_fetches();
        contested.answer_permission_request(
            request_from_other_broker(CrossBrokerDeliveryMode::InTurn),
            LockedRecordsKind::Nothing,
        );
        for mut state in [slow, failing, contested] {
            assert!(simulate_fetch(&mut state, false));
        }
        assert!(
            state_after_fast_fetches()
                .request_permission_if_needed(1, true)
                .is_some()
        );
    }

    #[test]
    fn permission_to_deliver_is_refused_while_the_member_is_busy_with_earlier_records() {
        for (holding, is_acknowledged, mode, expected) in [
            (
                LockedRecordsKind::Nothing,
                false,
                CrossBrokerDeliveryMode::Isolated,
                PermissionAnswer::Agreed,
            ),
            (
                LockedRecordsKind::Records,
                false,
                CrossBrokerDeliveryMode::Together,
                PermissionAnswer::Agreed,
            ),
            (
                LockedRecordsKind::Records,
                false,
                CrossBrokerDeliveryMode::InTurn,
                PermissionAnswer::Busy,
            ),
            (
                LockedRecordsKind::Records,
                true,
                CrossBrokerDeliveryMode::InTurn,
                PermissionAnswer::Agreed,
            ),
            (
                LockedRecordsKind::Records,
                true,
                CrossBrokerDeliveryMode::Isolated,
                PermissionAnswer::Busy,
            ),
            (
                LockedRecordsKind::LoneRecord,
                true,
                CrossBrokerDeliveryMode::Together,
                PermissionAnswer::Busy,
            ),
        ] {
            let mut state = state_after_fast_fetches();
            if is_acknowledged {
                state.note_acknowledgement(MonoMillis::ZERO, LOCK_DURATION);
            }
            assert_eq!(
                state.answer_permission_request(request_from_other_broker(mode), holding),
                expected,
                "{holding:?} {mode:?}"
            );
        }
    }

    /// Each of two brokers takes three steps: it asks for permission to deliver, gets the other
    /// broker's answer, and decides. Bit `n` of `order` selects the broker that takes the `n`th of
    /// these six steps, so the loop tries every interleaving.
    #[test]
    fn exactly_one_of_two_competing_brokers_may_deliver_in_every_interleaving() {
        for order in (0..64_usize).filter(|it| it.count_ones() == 3) {
            let mut brokers = [
                DeliveryPermissionState::default(),
                DeliveryPermissionState::default(),
            ];
            let mut requests = [None; 2];
            let mut answers = [None; 2];
            let mut winners = 0;
            for at in (0..6_u32).map(|step| (order >> step) & 1) {
                match (requests[at], answers[at]) {
                    (None, _) => {
                        requests[at] =
                            brokers[at].request_permission_if_needed(at.try_into().unwrap(), false);
                    }
                    (Some(request), None) => {
                        answers[at] = Some(
                            brokers[1 - at]
                                .answer_permission_request(request, LockedRecordsKind::Nothing),
                        );
                    }
                    (_, answer) => {
                        winners +=
                            u32::from(brokers[at].finish_permission_request(
                                answer != Some(PermissionAnswer::Agreed),
                            ));
                    }
                }
            }
            assert_eq!(winners, 1, "{order:06b}");
        }
    }

    #[test]
    fn the_broker_that_delivered_most_recently_yields_to_the_other() {
        let mut state = DeliveryPermissionState::default();
        state.request_permission_if_needed(1, false);
        assert_eq!(
            state.answer_permission_request(
                request_from_other_broker(CrossBrokerDeliveryMode::InTurn),
                LockedRecordsKind::Nothing
            ),
            PermissionAnswer::Outranked
        );
        simulate_fetch(&mut state, false);
        state.request_permission_if_needed(1, false);
        assert_eq!(
            state.answer_permission_request(
                request_from_other_broker(CrossBrokerDeliveryMode::InTurn),
                LockedRecordsKind::Nothing
            ),
            PermissionAnswer::Agreed
        );
    }
}
