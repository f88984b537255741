//! The shared threads report their steps.

use crate::lab::Lab;
use crate::lab::http::{http_address, shows};

#[test]
fn each_shared_thread_has_a_histogram_of_its_steps() {
    let lab = Lab::start();
    lab.run("topic create t", "");
    for thread in ["core-0", "quorum", "apply", "coordinator", "transactions"] {
        let count = format!("ottla_step_duration_seconds_count{{thread=\"{thread}\"}} ");
        shows(&http_address(lab.node(1), "http://"), "/metrics", &[&count]);
    }
}
