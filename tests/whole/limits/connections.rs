//! A client that leaks connections.

use std::net::TcpStream;

use ottla::wire::messages::api_versions::ApiVersionsRequest;

use crate::lab::Lab;
use crate::lab::client::Client;
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;

const OPEN_FILES: u32 = 1024;
/// More than each port has room for beside the leak.
const SILENT_COUNT: usize = 150;

fn is_served(client: &mut Client) -> bool {
    let answer = client.try_call(0, &ApiVersionsRequest::default(), |_| ());
    answer.is_some()
}

/// The leak took every descriptor: no segment could be opened, probes got no answer, and health
/// blamed the node's address.
#[test]
fn leaked_connections_leave_room_for_logs_peers_and_probes() {
    ottla_platform::process::raise_descriptor_limit().unwrap();
    let mut lab = Lab::three();
    lab.open_files = Some(OPEN_FILES);
    lab.listen("PLAINTEXT", &["num.network.threads=1"]);
    let http = http_address(lab.node(1), "http");

    let served = || {
        let mut client = lab.connect(1);
        is_served(&mut client).then_some(client)
    };
    let mut leaked: Vec<_> = std::iter::from_fn(served).collect();
    assert!(leaked.len() > 512, "{}", leaked.len());
    let ports = [lab.address(1), lab.quorum[0], http.parse().unwrap()];
    let silent: Vec<_> = ports
        .iter()
        .flat_map(|port| (0..SILENT_COUNT).map(move |_| TcpStream::connect(port).unwrap()))
        .collect();

    // Node 2 has to open all of its connections again, from the address of the leak.
    lab.stop_and_restart(2);
    lab.run("topic create t -p 3 -r 3 -c min.insync.replicas=3", "");
    for partition in 0..3 {
        lab.run(&format!("produce t --partition {partition}"), "a\n");
    }
    shows(&http, "/livez", &["200 OK"]);
    let problem = lab.until_problem("client-limit-near", "client:");
    let message = problem["message"].as_str().unwrap();
    assert!(
        message.contains(r#"client "test" at 127.0.0.1"#),
        "{problem}"
    );
    lab.until_cured("partition-under-replicated");
    assert!(leaked.iter_mut().all(is_served));

    drop((leaked, silent));
    lab.until_cured("client-limit-near");
    assert!(is_served(&mut lab.connect(1)));
}
