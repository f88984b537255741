//! Tests of how the log cleaner reports failed compactions, and the progress of a running
//! compaction.

use std::time::Duration;

use ottla_storage::Clock;
use ottla_storage::holdup::Holdup;

use super::support::*;
use crate::support::*;

#[test]
fn the_cleaner_reports_consecutive_failures_and_its_progress() {
    let (disk, bench, mut log) = open(&config());
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    disk.limit_space(Some(0));
    for _ in 0..3 {
        clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    }
    let holdups = bench.dir.holdups();
    let [
        (
            _,
            Holdup::Failures {
                count: 3, reason, ..
            },
        ),
    ] = &holdups[..]
    else {
        panic!("{holdups:?}");
    };
    assert!(reason.contains("no space"), "{reason}");

    disk.limit_space(None);
    let mut looks = 0;
    clean_with(&mut log, &bench, &cleaner_tools(), |_, bench, _| {
        let advanced_at = bench.clock.mono();
        assert!(
            bench
                .dir
                .holdups()
                .contains(&(key(0), Holdup::Round { advanced_at }))
        );
        bench.clock.advance(Duration::from_secs(1));
        looks += 1;
    })
    .unwrap();
    assert!(looks > 1);
    assert_eq!(bench.dir.holdups(), []);
}
