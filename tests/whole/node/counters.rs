//! What replication went through: counted, and said to whoever asks.

use rustix::process::Signal;

use crate::lab::run::signal;
use crate::lab::{Lab, PATIENCE};

/// The place of a process that was killed is taken by the next one: that is a fence, and nobody
/// else.
#[test]
fn a_signal_asks_for_the_counters() {
    let mut lab = Lab::start();
    let ask = |lab: &Lab| signal(lab.node(1).id(), Signal::USR1);
    ask(&lab);
    let nothing = [
        "replication since the start",
        "isr_shrinks=0",
        "fences_restart=0",
    ];
    assert!(lab.node(1).says(&nothing, PATIENCE));
    lab.crash_and_restart(1);
    ask(&lab);
    let fence = ["a broker is fenced", "the broker has restarted"];
    assert!(lab.node(1).says(&fence, PATIENCE));
    let counted = [
        "replication since the start",
        "fences_session=0",
        "fences_restart=1",
    ];
    assert!(lab.node(1).says(&counted, PATIENCE));
}
