//! What is learnt about one command holds for the others, and a script can be run twice.

use crate::lab::Lab;

#[test]
fn a_topics_settings_are_spelt_like_those_of_groups_and_brokers() {
    let lab = Lab::start();
    assert!(lab.run("topic create t -d", "").contains("valid"));
    lab.run("topic create t --set retention.ms=1000", "");
    lab.run("topic alter t -c segment.ms=600000", "");
    lab.run("topic config set t retention.bytes=5000", "");
    lab.run("topic config unset t retention.ms", "");
    lab.run("topic config unset t segment.ms --dry-run", "");
    for line in [
        "topic config list t",
        "topic describe t --configs --overrides",
    ] {
        let table = lab.run(line, "");
        let mut keys: Vec<_> = table
            .split_whitespace()
            .filter(|word| word.contains('.'))
            .collect();
        keys.sort_unstable();
        assert_eq!(keys, ["retention.bytes", "segment.ms"], "{line}");
    }
}
