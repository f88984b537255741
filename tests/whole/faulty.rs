//! One node that stays alive and is wrong (decisions 0044 and 0045). The tests use partition 0 of
//! the topic `t`.

mod clocks;
mod hangs;
mod identity;
mod logs;
mod omissions;
mod ports;
mod settings;
mod slowness;

use std::thread::park_timeout;
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;
use ottla_launch::NodeProcess;
use serde_json::json;

use crate::lab::records::{batch, consume, produce};
use crate::lab::{Lab, PATIENCE, at, until};

const FREQUENT_RETENTION: &str = "log.retention.check.interval.ms=100";

impl Lab {
    pub(crate) fn add_flags(&mut self, id: i32, flags: &[&str]) {
        self.commands[at(id)] = self.commands[at(id)].clone().arguments(flags);
    }

    /// Begins to move the partition to these brokers, also if some of them are down.
    pub(crate) fn assign(&self, replicas: &[i32]) {
        let partition = json!({"topic": "t", "partition": 0, "replicas": replicas});
        let plan = json!({"version": 1, "partitions": [partition]});
        self.write("plan.json", plan.to_string());
        let path = self.path("plan.json");
        self.run(&format!("reassign apply {} --force", path.display()), "");
    }

    pub(crate) fn let_control(&self, id: i32) {
        self.run("cluster health --wait --brokers 3", "");
        until("the node leads the quorum", || {
            self.try_run(&format!("quorum transfer {id}"), "").code() == 0
        });
    }

    fn try_write(&self, leader: i32) -> ErrorCode {
        produce(&mut self.connect(leader), "t", -1, &batch(&["value"])).0
    }

    pub(crate) fn until_written(&self, leader: i32) {
        until("the broker accepts a write", || {
            self.try_write(leader) == ErrorCode::None
        });
    }

    /// The number of records after retention has had many turns.
    fn retained(&self, leader: i32) -> usize {
        park_timeout(Duration::from_millis(1500));
        consume(&mut self.connect(leader), "t").len()
    }

    fn until_empty(&self) {
        until("retention deletes the records", || {
            let done = self.try_run("consume t --from-beginning --exit", "");
            done.code() == 0 && done.stdout().is_empty()
        });
    }
}

#[track_caller]
fn assert_exits(mut node: NodeProcess, words: &str) {
    assert!(node.says(&[words], PATIENCE), "{:#?}", node.output());
    until("the node exits", || !node.is_running().unwrap());
}
