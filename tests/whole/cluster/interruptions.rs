//! Commands that lose their broker or the controller while they send their changes.

use ottla::wire::api::ApiKey;
use rustix::process::Signal;

use crate::lab::run::{against, finish, run_against, signal};
use crate::lab::secured::AUTHORIZER;
use crate::lab::trap::Trap;
use crate::lab::{IDS, Lab, free_address, until};

/// The command failed with "closed the connection", and did not say whether it had begun.
#[test]
fn a_decommission_survives_the_death_of_the_node_that_it_talks_to() {
    for api in [
        ApiKey::ListPartitionReassignments,
        ApiKey::IncrementalAlterConfigs,
    ] {
        let mut lab = Lab::three();
        let front = free_address();
        lab.add_flags(1, &["--advertise", &front.to_string()]);
        lab.start_all();
        let trap = Trap::open(front, lab.address(1), api);
        lab.until_live(&IDS);
        lab.run("topic create t -p 3 -r 1", "");
        let line = "broker decommission 3 --yes --throttle 1MiB";
        let command = against(&front.to_string(), line).spawn().unwrap();
        trap.spring(|| lab.kill(1));
        finish(command, b"").succeeded();
        until("the decommission has begun", || {
            lab.json("broker list")["brokers"][2]["assignments"] == "none"
        });
    }
}

/// The commands failed, and the operator had to find out whether the ACL had changed.
#[test]
fn changes_of_acls_survive_a_change_of_the_controller() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    for (verb, api, count) in [
        ("add", ApiKey::CreateAcls, 1),
        ("remove", ApiKey::DeleteAcls, 0),
    ] {
        lab.start_all();
        lab.run("cluster health --wait --brokers 3", "");
        let (controller, _) = lab.cluster(1);
        let other = controller % 3 + 1;
        // Without an open connection to the controller, the broker would not send the request.
        let opening = format!("topic create {verb}");
        run_against(&lab.address(other).to_string(), &opening, "").succeeded();
        let front = free_address();
        let trap = Trap::open(front, lab.address(other), api);
        let line = format!("acl {verb} --allow alice --operation read --topic t --yes");
        let command = against(&front.to_string(), &line).spawn().unwrap();
        // The broker passes the request to a controller that never answers.
        trap.spring(|| signal(lab.node(controller).id(), Signal::STOP));
        until("another node is the controller", || {
            ![controller, -1].contains(&lab.cluster(other).0)
        });
        lab.kill(controller);
        finish(command, b"").succeeded();
        until("the ACLs have changed", || {
            lab.json("acl list")["acls"].as_array().unwrap().len() == count
        });
    }
}
