//! Each rule for schemas accepts a right history and rejects a wrong one.

use super::*;

fn register(ledger: &mut Ledger, id: i32) -> Listed {
    let schema = Listed {
        number: ledger.send_schema(),
        id,
    };
    ledger.acknowledge_schema(schema);
    schema
}

fn verdict(ledger: &Ledger, listed: &[Listed]) -> Option<Rule> {
    ledger.judge_schemas(listed).err().map(|found| found.rule)
}

/// Returns the schemas that were registered before, during and after the backup.
fn restored() -> (Ledger, [Listed; 3]) {
    let mut ledger = Ledger::default();
    let before = register(&mut ledger, 1);
    let began = ledger.now();
    let during = register(&mut ledger, 2);
    let ended = ledger.now();
    let after = register(&mut ledger, 3);
    assert!(!ledger.schemas_went_back_since(began));
    ledger.rewind(&(began..=ended), |_| true);
    assert!(ledger.schemas_went_back_since(began));
    (ledger, [before, during, after])
}

#[test]
fn an_acknowledged_schema_is_listed_once_with_its_id() {
    let mut ledger = Ledger::default();
    let one = register(&mut ledger, 1);
    assert_eq!(verdict(&ledger, &[one]), None);
    assert_eq!(verdict(&ledger, &[]), Some(Rule::SchemaLost));
    for wrong in [
        &[Listed { id: 2, ..one }][..],
        &[one, one],
        &[one, Listed { number: 1, id: 2 }],
    ] {
        assert_eq!(verdict(&ledger, wrong), Some(Rule::SchemaChanged));
    }
}

#[test]
fn an_unanswered_schema_may_appear_late_and_must_then_stay() {
    let mut ledger = Ledger::default();
    let late = Listed {
        number: ledger.send_schema(),
        id: 1,
    };
    assert_eq!(verdict(&ledger, &[]), None);
    ledger.confirm_schemas(&[]);
    assert_eq!(verdict(&ledger, &[late]), None);
    ledger.confirm_schemas(&[late]);
    assert_eq!(verdict(&ledger, &[]), Some(Rule::SchemaLost));
}

#[test]
fn a_restore_goes_back_exactly_to_its_backup() {
    let (mut ledger, [before, during, after]) = restored();
    assert_eq!(verdict(&ledger, &[before]), None);
    assert_eq!(verdict(&ledger, &[before, during]), None);
    assert_eq!(verdict(&ledger, &[during]), Some(Rule::SchemaLost));
    assert_eq!(verdict(&ledger, &[before, after]), Some(Rule::CameBack));
    ledger.confirm_schemas(&[before]);
    assert_eq!(verdict(&ledger, &[before, during]), Some(Rule::CameBack));
}

#[test]
fn the_id_of_a_lost_schema_stays_taken() {
    let (mut ledger, [before, _, after]) = restored();
    let new = Listed {
        number: ledger.send_schema(),
        id: after.id,
    };
    assert_eq!(verdict(&ledger, &[before, Listed { id: 4, ..new }]), None);
    assert_eq!(verdict(&ledger, &[before, new]), Some(Rule::SchemaIdReused));
    // The reuse counts even if no audit ever sees either schema.
    ledger.acknowledge_schema(new);
    ledger.rewind(&(0..=0), |_| true);
    assert_eq!(verdict(&ledger, &[]), Some(Rule::SchemaIdReused));
}

#[test]
fn a_reversal_names_the_lost_schemas_up_to_its_limit() {
    let (ledger, [_, during, after]) = restored();
    let accepts = |named: &[i32]| ledger.judge_named_schemas(&[during, after], named).is_ok();
    assert!(accepts(&[2, 3]));
    assert!(!accepts(&[2]));
    assert!(!accepts(&[1, 2, 3]));
    assert!(accepts(&(3..103).collect::<Vec<_>>()));
    assert!(!accepts(&(3..102).collect::<Vec<_>>()));
}

#[test]
fn a_return_to_a_snapshot_frees_only_the_ids_of_the_schemas_that_it_undoes() {
    for (id, expected) in [(1, Some(Rule::SchemaIdReused)), (3, None)] {
        let (mut ledger, [before, ..]) = restored();
        ledger.forget_undone_ids();
        let new = register(&mut ledger, id);
        assert_eq!(verdict(&ledger, &[before, new]), expected);
    }
}
