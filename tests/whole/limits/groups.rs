//! A client that leaves groups and transactional ids behind.

use std::borrow::Cow;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::delete_groups::DeleteGroupsRequest;
use ottla::wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use crate::lab::Lab;
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;

const FEW_PARTITIONS: [&str; 2] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
];

fn commit_request(group: &str) -> OffsetCommitRequest<'_> {
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition::default()],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    }
}

/// Commits as the command line, which is another client than the lab's connections.
fn commit_as_tool(lab: &Lab, group: &str) {
    let line = format!("group reset-offsets {group} --topic t --to-earliest --execute");
    lab.run(&line, "");
}

fn delete(lab: &Lab, groups: &[String]) {
    let request = DeleteGroupsRequest {
        groups_names: groups.iter().map(Cow::from).collect(),
    };
    lab.connect(1).call(2, &request, |_| ());
}

fn shows_metrics(lab: &Lab, lines: &[&str]) {
    shows(&http_address(lab.node(1), "http://"), "/metrics", lines);
}

/// All groups shared the time of one scrape in no order, so the lag of any group could be missing, and nothing said so.
#[test]
fn abandoned_groups_are_counted_and_do_not_hide_the_lag_of_an_active_one() {
    let lab = Lab::with(&FEW_PARTITIONS);
    lab.run("produce t", "a\nb\n");
    // The two groups are in different partitions, so both coordinators serve afterwards.
    commit_as_tool(&lab, "a");
    commit_as_tool(&lab, "b");
    let abandoned: Vec<_> = (0..5_000).map(|it| format!("run-{it}")).collect();
    let mut client = lab.connect(1);
    for some in abandoned.chunks(100) {
        for group in some {
            client.send_request(8, &commit_request(group));
        }
        for _ in some {
            client.receive().unwrap();
        }
    }
    commit_as_tool(&lab, "settlement");
    shows_metrics(
        &lab,
        &[
            "ottla_group_lag_records{group=\"settlement\"} 2\n",
            "ottla_groups{state=\"Empty\"} 5003\n",
            "ottla_group_lag_omitted_groups{reason=\"limit\"} 3\n",
        ],
    );
    lab.until_problem("group-lag-incomplete", "node:1");

    delete(&lab, &abandoned);
    shows_metrics(
        &lab,
        &[
            "ottla_group_lag_records{group=\"a\"} 2\n",
            "ottla_groups{state=\"Empty\"} 3\n",
            "ottla_group_lag_omitted_groups{reason=\"limit\"} 0\n",
            "ottla_group_lag_omitted_groups{reason=\"timeout\"} 0\n",
        ],
    );
    lab.until_cured("group-lag-incomplete");
}
