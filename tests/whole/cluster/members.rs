//! Nodes that join a running cluster, voters that are replaced, and former members without
//! `--peers`.

use ottla_launch::{NodeCommand, NodeProcess};

use crate::lab::{Lab, PATIENCE, at, named, until};

impl Lab {
    /// How a node with the data directory of `number` joins through node 1.
    pub(super) fn joiner(&self, number: i32) -> NodeCommand {
        self.command(number, "")
            .arguments(["--join", &self.quorum[0].to_string()])
    }

    /// The ids of the voters, or nothing while the quorum has no leader.
    pub(crate) fn voters(&self) -> Vec<i64> {
        let status = self.try_run("quorum status --json", "").stdout();
        let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
        let members = status["members"].as_array().into_iter().flatten();
        members
            .filter(|one| one["role"] != "observer")
            .filter_map(|one| one["id"].as_i64())
            .collect()
    }
}

#[track_caller]
fn assert_logs(node: &NodeProcess, words: &str) {
    assert!(node.says(&[words], PATIENCE), "{:#?}", node.output());
}

#[test]
fn a_node_joins_with_an_assigned_id_and_takes_the_vote_of_a_dead_one() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["controller.quorum.replace.after.ms=4000"]);
    lab.joiner(4).start().unwrap().stop().unwrap();
    let _fourth = lab.joiner(4).start().unwrap();
    let twin = lab.joiner(5).arguments(["--id", "1001"]).spawn().unwrap();
    assert_logs(&twin, "node 1001 is already running");
    drop(twin);
    lab.until_live(&[1, 2, 3, 1001]);
    assert_eq!(lab.voters(), [1, 2, 3]);
    lab.kill(3);
    until("the new node votes", || lab.voters() == [1, 2, 1001]);
    lab.kill(2);
    until("its vote counts", || {
        lab.try_run("topic create t -r 2 --if-not-exists", "")
            .code()
            == 0
    });
}

#[test]
fn a_node_joins_only_with_the_secret_of_the_cluster() {
    let mut lab = Lab::three();
    lab.write("secret", "the secret of the nodes of this cluster");
    lab.write("wrong", "the secret of the nodes of another cluster");
    lab.listen("PLAINTEXT", &["cluster.secret.file={}/secret"]);
    let stranger = lab
        .joiner(4)
        .arguments(["--secret-file"])
        .arguments([lab.path("wrong")]);
    let stranger = stranger.spawn().unwrap();
    let _member = lab.joiner(5).start().unwrap();
    assert_logs(&stranger, "the same secret");
    lab.until_live(&[1, 2, 3, 1001]);
}

/// Each rolling restart of a change of the secret mixes the nodes of two steps. In the second one,
/// they log in with different secrets.
#[test]
fn nodes_work_together_while_their_secret_is_changed() {
    let mut lab = Lab::three();
    for name in ["old", "next", "wrong"] {
        lab.write(name, format!("the {name} secret of the nodes"));
    }
    for (id, own, alternate) in [(1, "old", "next"), (2, "next", "old"), (3, "next", "old")] {
        let setting = format!(
            "cluster.secret.alternate.file={}",
            lab.path(alternate).display()
        );
        lab.commands[at(id)] = lab
            .command(id, &named(&lab.quorum))
            .arguments(["--config", &setting, "--secret-file"])
            .arguments([lab.path(own)]);
    }
    lab.start_all();
    lab.run("topic create t -p 3 -r 3 -c min.insync.replicas=3", "");
    for partition in 0..3 {
        lab.run(&format!("produce t --partition {partition}"), "a\n");
    }
    for (secret, is_accepted) in [("old", true), ("next", true), ("wrong", false)] {
        let done = lab.try_run(&format!("topic list --secret-file {secret}"), "");
        assert_eq!(done.code() == 0, is_accepted, "{secret}: {}", done.stderr());
    }
}

#[test]
fn a_leader_hands_over_when_it_stops_and_returns_without_peers_only_at_its_address() {
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    let (leader, _) = lab.cluster(1);
    let mut node = lab.take(leader);
    crate::lab::run::signal(node.id(), rustix::process::Signal::TERM);
    assert_logs(&node, "transferred the quorum's leadership");
    until("it has stopped", || !node.is_running().unwrap());

    let bare = || {
        lab.command(leader, "")
            .arguments(["--id", &leader.to_string()])
    };
    let copy = bare()
        .arguments(["--advertise", "127.0.0.2:9092"])
        .spawn()
        .unwrap();
    assert_logs(&copy, "could be a restored copy");
    copy.kill().unwrap();
    lab.commands[at(leader)] = bare();
    lab.start_all();
    lab.until_live(&[1, 2, 3]);
}
