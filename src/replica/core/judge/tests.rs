//! Tests of which removals of records are allowed. By default, the log starts at offset 10 and ends
//! at 30, and the high watermark is 20. The current leader epoch is 5, and the last record is from
//! epoch 3.

use ottla_metadata::PartitionEpoch;
use ottla_metadata::remote::RemoteLog;

use super::super::effect::IsrMembership;
use super::super::partition::EpochState;
use super::*;

const REFUSED_AS_UNFOUNDED: Result<RemovalAction, RemovalRefusal> = Err(RemovalRefusal::Unfounded);

fn leader_facts(writers: AllowedWriters, is_tiered: bool) -> ReplicaFacts {
    ReplicaFacts {
        role_state: RoleState::Leads(EpochState {
            leader_epoch: 5.into(),
            epoch_start: 30.into(),
            high_watermark: 20.into(),
            common_start: 10.into(),
        }),
        next_epoch: None,
        policy: LogPolicy { writers, is_tiered },
        floor: None,
        bounds: LogBounds {
            start: 10.into(),
            end: 30.into(),
            flushed_end: 30.into(),
            flushed_start: 10.into(),
        },
        last_epoch: Some(3.into()),
        aligned_epoch: None,
        knows_unclean_elections: true,
        flushes_on_ack: false,
    }
}

fn follower_facts(unclean_epoch: Option<LeaderEpoch>) -> ReplicaFacts {
    let following = FollowerMetadata {
        leader: None,
        leader_epoch: 5.into(),
        partition_epoch: PartitionEpoch::ZERO,
        unclean_epoch,
        outsider_epoch: None,
        is_recovering: false,
        is_replaced: false,
        membership: IsrMembership::InSync,
    };
    let high_watermark = 20.into();
    ReplicaFacts {
        role_state: RoleState::Follows {
            following,
            high_watermark,
        },
        ..leader_facts(AllowedWriters::Clients, false)
    }
}

/// Invariant R11: no records are removed from a log whose offsets (S1), high watermark (R1) or
/// leader epochs (R5) are inconsistent.
#[test]
fn s1_r1_r5_r11_removals_are_refused_if_the_log_breaks_an_invariant() {
    let with = |change: fn(&mut ReplicaFacts)| {
        let mut facts = follower_facts(None);
        change(&mut facts);
        facts
    };
    for (label, facts) in [
        ("S1", with(|it| it.bounds.start = 31.into())),
        ("S1", with(|it| it.bounds.flushed_end = 31.into())),
        ("R1", with(|it| it.bounds.start = 21.into())),
        ("R5", with(|it| it.last_epoch = Some(6.into()))),
    ] {
        for removal in [Removal::Retention, Removal::Diverged(25.into())] {
            let Err(RemovalRefusal::Broken(violation)) = facts.decide_removal(&removal) else {
                panic!("{label} went unnoticed")
            };
            assert!(violation.to_string().starts_with(label), "{violation}");
        }
    }
}

/// Invariant R9: a follower truncates committed records only after an authorized unclean election.
#[test]
fn r9_a_follower_truncates_committed_records_only_after_an_unclean_election() {
    let cut = |facts: ReplicaFacts, to: u32| facts.decide_removal(&Removal::Diverged(to.into()));
    assert_eq!(
        cut(follower_facts(None), 20),
        Ok(RemovalAction::Truncate(
            20.into(),
            RemovedDataHandling::Deleted
        ))
    );
    assert_eq!(
        cut(follower_facts(Some(3.into())), 19),
        Err(RemovalRefusal::Conflict(19.into()))
    );
    assert_eq!(
        cut(follower_facts(Some(4.into())), 19),
        Ok(RemovalAction::Truncate(
            19.into(),
            RemovedDataHandling::SetAside
        ))
    );
    assert_eq!(
        cut(leader_facts(AllowedWriters::Clients, false), 25),
        REFUSED_AS_UNFOUNDED
    );
    assert_eq!(
        follower_facts(None).decide_removal(&Removal::BehindLeader(29.into())),
        REFUSED_AS_UNFOUNDED
    );
}

/// With `flush.on.ack`, the controller can elect a leader without comparing the logs, after an
/// epoch without a leader. A follower whose log skips an epoch therefore backs up the records that
/// it truncates.
///
/// Regression: such a leader had lost a whole batch, and the other replicas deleted their copies of
/// that batch without a warning.
#[test]
fn r9_truncation_backs_up_flushed_records_if_the_follower_missed_a_leader_epoch() {
    for (flushes_on_ack, last_epoch, fate) in [
        (true, 3_u16, RemovedDataHandling::SetAside),
        (true, 4, RemovedDataHandling::Deleted),
        (false, 3, RemovedDataHandling::Deleted),
    ] {
        let facts = ReplicaFacts {
            flushes_on_ack,
            last_epoch: Some(last_epoch.into()),
            ..follower_facts(None)
        };
        let verdict = facts.decide_removal(&Removal::Diverged(25.into()));
        assert_eq!(verdict, Ok(RemovalAction::Truncate(25.into(), fate)));
    }
}

/// Invariant X1: only the mirror may ask the leader of a mirrored partition to remove records, and
/// only in the current leader epoch (5). The leader refuses a request from an earlier epoch, and
/// refuses `DeleteRecords`.
#[test]
fn x1_only_the_current_mirror_removes_mirrored_records() {
    let mirrored = leader_facts(AllowedWriters::Mirror, false);
    let start = |epoch: u16, at: u32| {
        mirrored.decide_removal(&Removal::SourceDeleted(epoch.into(), at.into()))
    };
    assert_eq!(start(5, 30), Ok(RemovalAction::AdvanceStart(20.into())));
    assert_eq!(
        start(5, 31),
        Ok(RemovalAction::Restart(
            31.into(),
            RemovedDataHandling::Deleted
        ))
    );
    assert_eq!(start(4, 31), REFUSED_AS_UNFOUNDED);
    assert_eq!(
        mirrored.decide_removal(&Removal::DeleteRecords(15.into())),
        REFUSED_AS_UNFOUNDED
    );
    let reversal = Removal::Reversal(5.into(), 15.into());
    assert_eq!(
        mirrored.decide_removal(&reversal),
        Ok(RemovalAction::Truncate(
            15.into(),
            RemovedDataHandling::SetAside
        ))
    );
    assert_eq!(
        leader_facts(AllowedWriters::Clients, false).decide_removal(&reversal),
        REFUSED_AS_UNFOUNDED
    );
}

/// Invariant T4: reversing a mirror must not truncate records that were uploaded to tiered storage.
#[test]
fn t4_a_mirror_reversal_truncates_no_uploaded_record() {
    let facts = ReplicaFacts {
        floor: Some(Floor::of(&RemoteLog::empty_at(15))),
        ..leader_facts(AllowedWriters::Mirror, true)
    };
    let cut = |from: u32| facts.decide_removal(&Removal::Reversal(5.into(), from.into()));
    assert_eq!(
        cut(15),
        Ok(RemovalAction::Truncate(
            15.into(),
            RemovedDataHandling::SetAside
        ))
    );
    assert_eq!(cut(14), REFUSED_AS_UNFOUNDED);
}

/// Invariant T1: a tiered partition deletes local records only below the recorded end of its remote
/// log.
#[test]
fn t1_local_records_are_deleted_only_below_the_recorded_remote_log_end() {
    let ask = |is_tiered, epoch: u16, recorded: Option<u32>| {
        leader_facts(AllowedWriters::Clients, is_tiered).decide_removal(&Removal::Uploaded {
            leader_epoch: epoch.into(),
            below: 15.into(),
            recorded: recorded.map(Offset::from),
        })
    };
    assert_eq!(
        ask(true, 5, Some(15)),
        Ok(RemovalAction::AdvanceStart(15.into()))
    );
    assert_eq!(ask(true, 5, Some(14)), REFUSED_AS_UNFOUNDED);
    assert_eq!(ask(true, 5, None), REFUSED_AS_UNFOUNDED);
    assert_eq!(ask(true, 4, Some(15)), REFUSED_AS_UNFOUNDED);
    assert_eq!(ask(false, 5, Some(15)), REFUSED_AS_UNFOUNDED);
}

/// Invariant T4: a replica must not lead with a local log that ends before the remote log or
/// diverges from it.
#[test]
fn t4_a_new_leader_sets_aside_a_log_that_does_not_continue_the_remote_log() {
    let ask = |next_epoch: u16, end, last_epoch| {
        let remote = RemoteLog {
            last_epoch,
            leader_epoch: 4,
            ..RemoteLog::empty_at(end)
        };
        let facts = ReplicaFacts {
            floor: Some(Floor::of(&remote)),
            next_epoch: Some(next_epoch.into()),
            ..follower_facts(None)
        };
        facts.decide_removal(&Removal::MissesRemoteLog {
            at_floor: facts.last_epoch,
            at_end: facts.last_epoch,
        })
    };
    assert_eq!(ask(6, 30, 3), REFUSED_AS_UNFOUNDED);
    assert_eq!(
        ask(6, 31, 3),
        Ok(RemovalAction::Restart(
            31.into(),
            RemovedDataHandling::SetAside
        ))
    );
    assert_eq!(
        ask(6, 25, 4),
        Ok(RemovalAction::Restart(
            25.into(),
            RemovedDataHandling::SetAside
        ))
    );
    assert_eq!(
        ask(4, 31, 3),
        REFUSED_AS_UNFOUNDED,
        "R5: the order to lead is outdated"
    );
}

#[test]
fn a_repair_removes_no_records_past_the_lost_offset_range() {
    let facts = leader_facts(AllowedWriters::Clients, false);
    let hole = Offset::from(12)..14.into();
    let deleted = |start: u32| {
        facts.decide_removal(&Removal::DonorDeleted {
            hole: hole.clone(),
            start: start.into(),
        })
    };
    assert_eq!(deleted(18), Ok(RemovalAction::AdvanceStart(14.into())));
    assert_eq!(deleted(12), REFUSED_AS_UNFOUNDED);
    let skip = |found: Option<Range<Offset>>| {
        facts.decide_removal(&Removal::GivenUp {
            confirmed: [hole.clone()].into(),
            holes: found.map(|it| [it].into()),
        })
    };
    assert_eq!(skip(Some(hole.clone())), Ok(RemovalAction::SkipHoles));
    assert_eq!(skip(Some(12.into()..15.into())), REFUSED_AS_UNFOUNDED);
    assert_eq!(skip(None), REFUSED_AS_UNFOUNDED);
}

/// An out-of-sync follower whose partition has had an outsider election in `outsider_epoch`. The
/// leader has long since recovered.
fn facts_after_outsider_election(
    outsider_epoch: u16,
    change: fn(&mut FollowerMetadata),
) -> ReplicaFacts {
    let mut facts = follower_facts(None);
    if let RoleState::Follows { following, .. } = &mut facts.role_state {
        following.outsider_epoch = Some(outsider_epoch.into());
        following.membership = IsrMembership::OutOfSync;
        change(following);
    }
    facts
}

/// Invariant R9. Regression: a replica with a stale high watermark returned after a shorter log had
/// been elected, and deleted the only copy of acknowledged records.
#[test]
fn r9_records_from_before_an_outsider_election_are_set_aside() {
    use RemovalAction::{Restart, Truncate};
    use RemovedDataHandling::{Deleted, SetAsideWithWarning};
    let missed = facts_after_outsider_election(4, |_| {});
    let aligned_in = |epoch: u16| ReplicaFacts {
        aligned_epoch: Some(epoch.into()),
        ..missed
    };
    let without_epochs = ReplicaFacts {
        last_epoch: None,
        ..missed
    };
    let in_sync = facts_after_outsider_election(4, |it| it.membership = IsrMembership::InSync);
    for (label, facts, is_kept) in [
        ("an earlier leader was an outsider", missed, true),
        (
            "this leader is one",
            facts_after_outsider_election(5, |_| {}),
            true,
        ),
        ("it followed only before the election", aligned_in(3), true),
        ("the log has lost its epochs", without_epochs, true),
        (
            "the log has records of the outsider",
            facts_after_outsider_election(3, |_| {}),
            false,
        ),
        ("a leader has confirmed the log since", aligned_in(4), false),
        ("it is in sync", in_sync, false),
        ("there was no such election", follower_facts(None), false),
    ] {
        let handling = if is_kept {
            SetAsideWithWarning
        } else {
            Deleted
        };
        for removal in [Removal::Diverged(25.into()), Removal::LeaderEnds(25.into())] {
            let verdict = facts.decide_removal(&removal);
            assert_eq!(verdict, Ok(Truncate(25.into(), handling)), "{label}");
        }
        let expected = if is_kept {
            Truncate(10.into(), SetAsideWithWarning)
        } else {
            Restart(40.into(), Deleted)
        };
        let verdict = facts.decide_removal(&Removal::BehindLeader(40.into()));
        assert_eq!(verdict, Ok(expected), "{label}");
    }
}

/// Invariant R9: only an unclean election permits the loss of committed records.
#[test]
fn r9_an_outsider_election_does_not_turn_off_the_check_for_conflicts() {
    let cut = |facts: ReplicaFacts| facts.decide_removal(&Removal::Diverged(19.into()));
    assert_eq!(
        cut(facts_after_outsider_election(4, |_| {})),
        Err(RemovalRefusal::Conflict(19.into()))
    );
    assert_eq!(
        cut(facts_after_outsider_election(4, |it| it.unclean_epoch = it.outsider_epoch)),
        Ok(RemovalAction::Truncate(
            19.into(),
            RemovedDataHandling::SetAsideWithWarning
        ))
    );
}

#[test]
fn a_whole_log_from_before_an_outsider_election_is_set_aside_unless_its_topic_goes() {
    use RemovedDataHandling::{Deleted, SetAside, SetAsideWithWarning};
    let outsider_epoch = Some(4.into());
    let superseded = |is_twin| WholeLogRemoval::Superseded {
        is_twin,
        outsider_epoch,
    };
    let log = |last_epoch: u16, may_have_records, has_warned_files| WholeLogFacts {
        last_epoch: Some(last_epoch.into()),
        may_have_records,
        has_warned_files,
    };
    // An earlier log, a later one, an empty one, and a later one with files that were set aside.
    let logs = [
        log(3, true, false),
        log(4, true, false),
        log(3, false, false),
        log(4, true, true),
    ];
    for (removal, expected) in [
        (
            WholeLogRemoval::Reassigned { outsider_epoch },
            [SetAsideWithWarning, Deleted, Deleted, SetAside],
        ),
        (
            WholeLogRemoval::Reassigned {
                outsider_epoch: None,
            },
            [Deleted, Deleted, Deleted, SetAside],
        ),
        (
            WholeLogRemoval::Stray { outsider_epoch },
            [SetAsideWithWarning, SetAside, SetAside, SetAside],
        ),
        (
            superseded(false),
            [SetAsideWithWarning, SetAside, SetAside, SetAside],
        ),
        (superseded(true), [Deleted, Deleted, Deleted, SetAside]),
        (
            WholeLogRemoval::Moved { has_copy: true },
            [Deleted, Deleted, Deleted, SetAside],
        ),
        (
            WholeLogRemoval::TopicDeleted { is_kept: false },
            [Deleted; 4],
        ),
        (WholeLogRemoval::Purged, [Deleted; 4]),
    ] {
        let verdicts = logs.map(|log| removal.decide_handling(log).unwrap().0);
        assert_eq!(verdicts, expected, "{removal:?}");
    }
}
