//! The mistakes and the surroundings that a new user brings along.

use std::os::unix::fs::symlink;

use crate::lab::Lab;

/// A link stands in for a disk that ignores case: both names lead to one directory.
#[test]
fn topics_that_differ_in_case_keep_their_own_records() {
    let mut lab = Lab::start();
    lab.run("produce orders", "lower\n");
    symlink("orders-0", lab.data(1).join("Orders-0")).unwrap();
    lab.run("produce Orders --delivery-timeout 20s", "upper\n");
    lab.crash_and_restart(1);
    assert_eq!(lab.run("consume orders -o start -n 1", ""), "lower\n");
    assert_eq!(lab.run("consume Orders -o start -n 1", ""), "upper\n");
}
