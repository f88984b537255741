//! Each rule of the ledger accepts a right log and rejects a wrong one.

use super::*;

const TOPIC: Topic = "orders-old";

/// Writes a record at the offset that equals its id.
fn write(ledger: &mut Ledger, key: u64, is_tombstone: bool) {
    let id = ledger.send(TOPIC, 0, key, is_tombstone, false).id;
    ledger.acknowledge(id, id.try_into().unwrap());
}

fn with_keys(keys: &[u64]) -> Ledger {
    let mut ledger = Ledger::default();
    for key in keys {
        write(&mut ledger, *key, false);
    }
    ledger
}

fn log(ledger: &Ledger, ids: &[usize]) -> Log {
    let records: Vec<_> = ids
        .iter()
        .map(|id| (i64::try_from(*id).unwrap(), ledger.entries[*id].record))
        .collect();
    Log {
        topic: TOPIC,
        partition: 0,
        offsets: records.first().map_or(9, |first| first.0)..9,
        records,
    }
}

fn verdict(ledger: &Ledger, ids: &[usize]) -> Option<Rule> {
    ledger
        .judge_log(&log(ledger, ids))
        .err()
        .map(|finding| finding.rule)
}

#[test]
fn an_acknowledged_record_is_read_once_and_at_its_offset() {
    let ledger = with_keys(&[1, 1]);
    assert_eq!(verdict(&ledger, &[0, 1]), None);
    assert_eq!(verdict(&ledger, &[1]), Some(Rule::RecordLost));
    assert_eq!(verdict(&ledger, &[0, 1, 1]), Some(Rule::RecordChanged));
    let mut moved = log(&ledger, &[0, 1]);
    moved.records[1].0 = 5;
    assert_eq!(
        ledger.judge_log(&moved).unwrap_err().rule,
        Rule::RecordChanged
    );
}

#[test]
fn a_record_without_an_answer_must_stay_once_it_was_read() {
    let mut ledger = Ledger::default();
    ledger.send(TOPIC, 0, 1, false, false);
    assert_eq!(
        (verdict(&ledger, &[]), verdict(&ledger, &[0])),
        (None, None)
    );
    ledger.confirm(&log(&ledger, &[0]));
    assert_eq!(verdict(&ledger, &[]), Some(Rule::RecordLost));
}

#[test]
fn trimmed_and_uncommitted_records_are_not_read() {
    let mut ledger = with_keys(&[1, 2]);
    ledger.remove(TOPIC, 0, &(0..1), Truth::No);
    ledger.send(TOPIC, 0, 3, false, true);
    ledger.acknowledge(2, 2);
    assert_eq!(verdict(&ledger, &[1]), None);
    assert_eq!(verdict(&ledger, &[0, 1]), Some(Rule::CameBack));
    assert_eq!(verdict(&ledger, &[1, 2]), Some(Rule::CameBack));
}

#[test]
fn retention_removes_only_the_start_of_a_log() {
    let mut ledger = with_keys(&[1, 2, 3]);
    ledger.set(Fact::ShortRetention(TOPIC), Truth::Yes);
    assert_eq!(verdict(&ledger, &[2]), None);
    assert_eq!(verdict(&ledger, &[0, 2]), Some(Rule::RecordLost));
}

#[test]
fn compaction_keeps_the_last_value_and_revives_no_key() {
    let mut ledger = with_keys(&[1, 1, 2]);
    write(&mut ledger, 2, true);
    ledger.set(Fact::Compacted(TOPIC), Truth::Yes);
    assert_eq!(
        (verdict(&ledger, &[1, 3]), verdict(&ledger, &[1])),
        (None, None)
    );
    assert_eq!(verdict(&ledger, &[0, 3]), Some(Rule::RecordLost));
    assert_eq!(verdict(&ledger, &[1, 2]), Some(Rule::RecordLost));
}

#[test]
fn a_loss_must_be_both_permitted_and_named() {
    let mut ledger = with_keys(&[1, 2]);
    ledger.name_lost(TOPIC, 0, &(1..2));
    ledger.endangered.insert(TOPIC);
    assert_eq!(verdict(&ledger, &[0]), Some(Rule::RecordLost));
    ledger.name_lost(TOPIC, 0, &(1..2));
    assert_eq!(verdict(&ledger, &[0]), None);
    assert_eq!(verdict(&ledger, &[]), Some(Rule::RecordLost));
}

#[test]
fn a_restore_brings_back_exactly_the_time_of_its_backup() {
    let right = Fact::MayRead {
        user: "reader",
        topic: TOPIC,
    };
    let mut ledger = with_keys(&[1]);
    ledger.set(right, Truth::Yes);
    ledger.set(right, Truth::No);
    let began = ledger.now();
    write(&mut ledger, 2, false);
    let backup = began..=ledger.now();
    write(&mut ledger, 3, false);
    ledger.delete(TOPIC);
    ledger.rewind(&backup, |_| true);
    assert_eq!(
        (verdict(&ledger, &[0]), verdict(&ledger, &[0, 1])),
        (None, None)
    );
    assert_eq!(verdict(&ledger, &[1]), Some(Rule::RecordLost));
    assert_eq!(verdict(&ledger, &[0, 1, 2]), Some(Rule::CameBack));
    assert_eq!(
        ledger.judge_fact(right, true).unwrap_err().rule,
        Rule::AccessWidened
    );
}

#[test]
fn a_record_that_a_failover_has_lost_stays_away() {
    let mut ledger = with_keys(&[1]);
    ledger.rewind(&(0..=ledger.now()), |_| true);
    assert_eq!(verdict(&ledger, &[0]), None);
    ledger.confirm(&log(&ledger, &[]));
    assert_eq!(verdict(&ledger, &[0]), Some(Rule::CameBack));
}

#[test]
fn a_group_falls_back_no_further_than_the_backup() {
    let mut ledger = Ledger::default();
    ledger.set(Fact::Committed(TOPIC, 0, 3), Truth::Yes);
    let backup = ledger.now()..=ledger.now();
    ledger.set(Fact::Committed(TOPIC, 0, 5), Truth::Yes);
    let accepts = |ledger: &Ledger| {
        [2, 3, 5].map(|position| ledger.judge_position(&log(ledger, &[]), position).is_ok())
    };
    assert_eq!(accepts(&ledger), [false, false, true]);
    ledger.rewind(&backup, |_| true);
    assert_eq!(accepts(&ledger), [false, true, true]);
}

#[test]
fn a_lost_tombstone_names_its_key() {
    let mut ledger = with_keys(&[7]);
    write(&mut ledger, 7, true);
    ledger.set(Fact::Compacted(TOPIC), Truth::Yes);
    let finding = ledger.judge_log(&log(&ledger, &[0])).unwrap_err();
    assert!(
        finding.to_string().ends_with("the deleted key 7"),
        "{finding}"
    );
}

/// A new leader may still have a value that the old leader had compacted away. The group must not
/// be blamed for skipping that value.
#[test]
fn a_group_need_not_have_read_a_value_that_compaction_may_remove() {
    let mut ledger = with_keys(&[1, 2, 1]);
    write(&mut ledger, 3, true);
    let log = log(&ledger, &[0, 1, 2, 3]);
    let offsets = |ledger: &Ledger| ledger.lasting(&log).map(|it| it.0).collect::<Vec<_>>();
    assert_eq!(offsets(&ledger), [0, 1, 2, 3]);
    ledger.set(Fact::Compacted(TOPIC), Truth::Maybe);
    assert_eq!(offsets(&ledger), [1, 2]);
}

#[test]
fn an_added_partition_stays_until_its_topic_goes() {
    let added = Fact::Partition(TOPIC, 2);
    let mut ledger = Ledger::default();
    ledger.set(added, Truth::Maybe);
    assert_eq!(ledger.partitions(TOPIC), [0, 1]);
    ledger.set(added, Truth::Yes);
    assert_eq!(ledger.partitions(TOPIC), [0, 1, 2]);
    assert_eq!(
        ledger.judge_fact(added, false).unwrap_err().rule,
        Rule::MetadataLost
    );
    ledger.delete(TOPIC);
    assert_eq!(ledger.partitions(TOPIC), [0, 1]);
}

#[test]
fn a_promoted_site_has_the_logins_that_its_source_has_had_since_the_last_audit() {
    let login = |site, password| Fact::OpensLogin {
        site,
        user: "guest",
        password,
    };
    let mut ledger = Ledger::default();
    ledger.set(login(0, "old"), Truth::Yes);
    ledger.set(login(1, "old"), Truth::Yes);
    let before_the_change = ledger.now();
    ledger.set(login(0, "old"), Truth::No);
    ledger.set(login(0, "new"), Truth::Yes);
    let after_the_change = ledger.now();
    let verdicts = |ledger: &Ledger| {
        [("old", true), ("new", false)].map(|(password, opens)| {
            ledger
                .judge_fact(login(1, password), opens)
                .err()
                .map(|finding| finding.rule)
        })
    };
    ledger.expect_logins(1, &(before_the_change..=ledger.now()));
    assert_eq!(verdicts(&ledger), [None, None]);
    ledger.expect_logins(1, &(after_the_change..=ledger.now()));
    assert_eq!(
        verdicts(&ledger),
        [Some(Rule::AccessWidened), Some(Rule::MetadataLost)]
    );
}
