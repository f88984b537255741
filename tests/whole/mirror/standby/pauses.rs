//! X7: a pause lets an open transaction finish, and a switch waits for it.

use std::thread::sleep;
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;

use super::standby_of;
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::run::finish;
use crate::lab::transaction::Transactor;
use crate::lab::{Lab, until_answer};
use crate::mirror::{assert_has, committed, source};

const WAITS: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

fn committed_records(lab: &Lab) -> String {
    lab.run(
        "consume t --from-beginning --exit --isolation read_committed",
        "",
    )
}

#[test]
fn an_open_transaction_writes_sends_offsets_and_ends_but_the_next_one_waits() {
    let east = source();
    let mut bank = Transactor::start(&east, "bank");
    assert_eq!(bank.begin(), ErrorCode::None);
    assert_eq!(bank.write("debit"), ErrorCode::None);
    east.run("cluster read-only", "");
    let plain = produce(&mut east.connect(1), "t", -1, &batch(&["plain"]));
    assert_eq!(plain.0, ErrorCode::NotEnoughReplicas);
    assert_eq!(bank.write("credit"), ErrorCode::None);
    until_answer(|| bank.send_offset(2), |code| !code.is_error());
    assert_eq!(bank.commit(), ErrorCode::None);
    until_answer(
        || committed_records(&east),
        |it| it == "a\nb\ndebit\ncredit\n",
    );
    until_answer(|| committed(&east), |offset| *offset == 2);

    assert_eq!(bank.begin(), WAITS);
    assert_eq!(bank.send_offset(3), WAITS);
    assert!(bank.write("unopened").is_error());
    east.run("cluster writable --yes", "");
    until_answer(|| bank.begin(), |code| !code.is_error());
    assert_eq!(bank.write("next"), ErrorCode::None);
}

/// No log shows this transaction, and the source's end offsets stand still.
#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the producer's silence is what is tested"
)]
fn a_switch_waits_for_a_transaction_that_first_writes_ten_seconds_into_the_pause() {
    let east = source();
    let west = standby_of(&east);
    let mut bank = Transactor::start(&east, "bank");
    assert_eq!(bank.begin(), ErrorCode::None);
    let hasty = west.try_run("mirror switch m --yes --within 1s", "");
    assert_has(
        &hasty.stderr(),
        &["transactional id bank", "is writable again"],
    );

    east.until_cured("cluster-read-only");
    let switch = west.background("mirror switch m --yes");
    east.until_problem("cluster-read-only", "broker:1");
    sleep(Duration::from_secs(10));
    assert_eq!(bank.write("late"), ErrorCode::None);
    until_answer(|| bank.send_offset(1), |code| !code.is_error());
    assert_eq!(bank.commit(), ErrorCode::None);
    finish(switch, b"").succeeded();
    assert_eq!(committed_records(&west), "a\nb\nlate\n");
    assert_eq!(committed(&west), 1);
}

/// A standby of release 0.1.5 would not wait for the write.
#[test]
fn below_level_26_an_open_transaction_waits_with_its_writes() {
    let east = source();
    east.run("cluster downgrade --to 25 --yes", "");
    let mut bank = Transactor::start(&east, "bank");
    assert_eq!(bank.begin(), ErrorCode::None);
    east.run("cluster read-only", "");
    assert_eq!(bank.write("debit"), ErrorCode::NotEnoughReplicas);
    assert_eq!(bank.send_offset(2), WAITS);
    east.run("cluster writable --yes", "");
    assert_eq!(bank.write("debit"), ErrorCode::None);
    assert_eq!(bank.commit(), ErrorCode::None);
}
