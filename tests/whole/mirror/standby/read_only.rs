//! X7: clients cannot change a standby, or a cluster that was made read-only.

use super::records;
use crate::lab::Lab;
use crate::lab::problems::Health as _;
use crate::mirror::{assert_has, commit, committed, create, guarded, verified};

/// One command for each kind of change. All of them succeed on a writable cluster, in this order.
const CHANGES: [&str; 15] = [
    "produce t",
    "produce t --transactional-id x",
    "consume t --queue q --from-beginning -n 1",
    "consume t --group other --from-beginning -n 1",
    "topic create new",
    "topic alter t --partitions 2",
    "topic alter t --set retention.ms=-1",
    "group reset-offsets g --topic t --to-earliest --execute",
    "group delete-offsets g --topic t --yes",
    "group config set g consumer.session.timeout.ms=50000",
    "topic trim t --all --yes",
    "acl add --allow eve --operation read --topic t",
    "acl remove --principal bob --yes",
    "quota set user:eve --consume 1000",
    "schema register t-value schema.avsc",
];

#[track_caller]
fn assert_read_only(lab: &Lab) {
    for line in CHANGES {
        let done = lab.try_run(line, "refused\n");
        let said = (done.stdout() + &done.stderr()).to_lowercase();
        let has_reason = ["policy", "standby", "read-only"]
            .iter()
            .any(|it| said.contains(it));
        assert!(done.code() == 1 && has_reason, "{line}: {said}");
    }
    assert_eq!(records(lab, "t"), "a\n");
    assert_eq!(committed(lab), 1);
    lab.run("topic alter t --set min.insync.replicas=1", "");
}

#[test]
fn every_change_by_a_client_is_refused_also_after_a_restart() {
    let mut east = guarded();
    let mut west = guarded();
    east.run("produce t", "a\n");
    east.run("acl add --allow bob --operation read --topic t", "");
    commit(&east, 1);
    west.run(&create(&east, "--standby"), "");
    verified(&west);
    east.run("cluster read-only", "");
    east.try_run("produce t", "refused\n")
        .assert_failed(&["POLICY_VIOLATION"]);
    for lab in [&mut east, &mut west] {
        lab.write("schema.avsc", r#""string""#);
        lab.crash_and_restart(1);
        assert_read_only(lab);
    }
    assert_eq!(east.try_run("topic delete t --yes", "").code(), 1);

    east.until_problem("cluster-read-only", "broker:1");
    assert_has(&east.try_run("doctor", "").stdout(), &["cluster-read-only"]);
    assert!(!west.health().to_string().contains("cluster-read-only"));
    west.try_run("cluster writable --yes", "")
        .assert_failed(&["standby", "ottla mirror switch m"]);
    assert_has(
        &east.try_run("cluster writable", "").stderr(),
        &["promoted", "--yes"],
    );
    east.run("cluster writable --yes", "");
    east.until_cured("cluster-read-only");
    for line in CHANGES {
        east.run(line, "b\n");
    }
}
