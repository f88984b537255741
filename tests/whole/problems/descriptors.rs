//! A node that runs out of descriptors. Only Linux can change the limit of another process.

use std::cell::RefCell;

use ottla::telemetry::facts::FACTS_RESOURCE;
use ottla::telemetry::problems::{Listing, OF_NODE};
use ottla::wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla::wire::messages::describe_mirrors::DescribeMirrorsRequest;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::{Value, json};

use crate::lab::Lab;
use crate::lab::client::Client;
use crate::lab::problems::Health as _;

/// The node's list, over a connection that is already open.
fn listed(client: &mut Client) -> Value {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: FACTS_RESOURCE,
            resource_name: format!("{OF_NODE}1").into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    client.call(4, &request, |response| {
        let mut listing = Listing::default();
        for entry in &response.results[0].configs {
            listing.read_entry(&entry.name, entry.value.as_deref().unwrap());
        }
        json!(listing)
    })
}

/// A thread that could not be started was logged once, and the node did none of its work until a
/// restart.
#[test]
fn a_job_that_lacks_descriptors_is_reported_and_starts_once_it_has_them() {
    let lab = Lab::start();
    let watcher = RefCell::new(lab.connect(1));
    let mut asker = lab.connect(1);
    listed(&mut asker);
    let pid = Pid::from_raw(lab.node(1).id().cast_signed());
    let none = Rlimit {
        current: Some(1),
        ..getrlimit(Resource::Nofile)
    };
    let usual = prlimit(pid, Resource::Nofile, none).unwrap();
    asker.send_request(0, &DescribeMirrorsRequest::default());
    let node = || listed(&mut watcher.borrow_mut());
    node.until_problem("job-failed", "job:mirror");
    node.until_problem("descriptors-low", "node:1");

    prlimit(pid, Resource::Nofile, usual).unwrap();
    lab.until_cured("descriptors-low");
    lab.until_cured("job-failed");
    lab.run("mirror list", "");
}
