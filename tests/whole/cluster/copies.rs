//! A copy of a cluster runs beside the original, and a real cluster changes its addresses.

use ottla::wire::error_code::ErrorCode;

use crate::lab::{IDS, Lab, assert_says, at, copy_directory, free_address, named};

/// A running cluster with one record in `billing`, and a lab with copies of its data directories at
/// other addresses.
fn original_and_copy() -> (Lab, Lab) {
    let mut original = Lab::start_three();
    let copy = Lab::three();
    original.until_live(&IDS);
    assert_eq!(original.create(1, "billing"), ErrorCode::None);
    original.run("produce billing", "one\n");
    for id in IDS {
        original.take(id).kill().unwrap();
    }
    for id in IDS {
        copy_directory(&original.data(id), &copy.data(id));
    }
    original.start_all();
    original.until_live(&IDS);
    (original, copy)
}

fn assert_is_untouched(original: &Lab) {
    original.until_live(&IDS);
    assert_eq!(original.create(3, "later"), ErrorCode::None);
    let read = original.run("consume billing --from-beginning --exit -f %v\\n", "");
    assert_eq!(read, "one\n");
    for id in IDS {
        let output = original.node(id).output().join("\n");
        assert!(!output.contains(" is at "), "{output}");
    }
}

/// The copy looked for its third node at the stored address, became the leader of the original's
/// node there, and deleted the topic on it.
#[test]
fn a_copy_with_new_peers_leaves_the_original_alone() {
    for peer_count in [3, 2] {
        let (original, mut copy) = original_and_copy();
        for id in [1, 2] {
            copy.commands[at(id)] = copy.command(id, &named(&copy.quorum[..peer_count]));
            copy.spawn(id);
        }
        copy.until_ready();
        for id in [1, 2] {
            let (_, live) = copy.cluster(id);
            assert!(!live.contains(&3), "clients are sent to the original");
        }
        copy.run("topic delete billing --yes", "");
        assert_is_untouched(&original);
    }
}

#[test]
fn a_copy_whose_peers_name_the_original_does_not_call_it() {
    let (original, mut copy) = original_and_copy();
    let mut addresses = original.quorum.clone();
    addresses[0] = copy.quorum[0];
    copy.commands[0] = copy.command(1, &named(&addresses));
    copy.spawn(1);
    assert_says(copy.node(1), &["has a running node with this node's id"]);
    assert_is_untouched(&original);
}

#[test]
fn the_addresses_of_a_cluster_change_one_by_one() {
    let mut lab = Lab::start_three();
    assert_eq!(lab.create(1, "kept"), ErrorCode::None);
    for moved in IDS {
        lab.quorum[at(moved)] = free_address();
        for id in std::iter::once(moved).chain(IDS.into_iter().filter(|id| *id != moved)) {
            lab.stop(id);
            lab.commands[at(id)] = lab.command(id, &named(&lab.quorum));
            lab.spawn(id);
        }
        lab.until_ready();
        lab.until_live(&IDS);
        assert!(lab.shown(moved, "kept").is_some());
    }
}
