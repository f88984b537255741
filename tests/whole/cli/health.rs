//! The command line, `/readyz` and the metrics agree about a cluster that is in trouble.

use std::net::{SocketAddr, TcpListener};
use std::thread;

use rustix::process::Signal;

use crate::lab::client::Client;
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::run::{run_against, signal};
use crate::lab::secured::ADMINISTRATOR;
use crate::lab::{IDS, Lab, assert_says, until_answer};

/// The leader of the quorum outlived both other nodes. It still answered as the leader, so
/// `cluster health` said "healthy".
#[test]
fn a_leader_that_has_lost_its_majority_says_so_everywhere() {
    let mut lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    let leader = lab.json("quorum status")["leader"].as_i64().unwrap();
    let leader = i32::try_from(leader).unwrap();
    let http = http_address(lab.node(leader), "http://");
    shows(
        &http,
        "/metrics",
        &[&format!("\nottla_quorum_leader {leader}\n")],
    );

    // Both stop before either is killed. Otherwise the survivors would fence the first one.
    let others: Vec<_> = IDS.into_iter().filter(|id| *id != leader).collect();
    for id in &others {
        signal(lab.node(*id).id(), Signal::STOP);
    }
    for id in &others {
        lab.take(*id).kill().unwrap();
    }
    let missing = format!("no answer from node {} and node {}", others[0], others[1]);
    let survivor = lab.address(leader).to_string();
    let ask = |line| run_against(&survivor, line, "");
    let health = || {
        let done = ask("cluster health");
        (done.code(), done.stdout())
    };
    until_answer(health, |(code, said)| {
        *code == 10 && said.contains(&missing)
    });
    ask("quorum status").assert_failed(&["has no leader", &missing]);
    let status = lab.json("cluster status");
    assert!(
        status["controller"].is_null() && status["quorum"].is_null(),
        "{status}"
    );
    shows(&http, "/readyz", &["503", &missing]);
    let gauges = [
        "\nottla_quorum_leader -1\n",
        "\nottla_controller_active 0\n",
    ];
    shows(&http, "/metrics", &gauges);
    assert_says(
        lab.node(leader),
        &["WARN", "the quorum has no leader", &missing],
    );

    lab.until_problem("quorum-no-leader", &format!("node:{leader}"));
    lab.start_all();
    lab.until_cured("quorum-no-leader");
    lab.run("cluster health --wait --brokers 3", "");
    shows(&http, "/readyz", &["200 OK"]);
}

/// While a new cluster created its administrator, `--wait` printed "invalid credentials" and then
/// "healthy".
#[test]
fn a_refused_login_is_blamed_only_when_the_wait_is_over() {
    let mut lab = Lab::alone().with_keys();
    lab.listen("SASL_SSL", &[ADMINISTRATOR]);
    let done = lab.try_as("admin", "wrong", "cluster health --wait --timeout 4s", "");
    assert_eq!(done.code(), 10);
    assert!(
        done.stderr().contains("not accepted yet"),
        "{}",
        done.stderr()
    );
    assert!(!done.stderr().contains("credentials"), "{}", done.stderr());
    assert!(
        done.stdout().contains("refused the login"),
        "{}",
        done.stdout()
    );
}

/// Passes requests on to `node`, and hangs up at one that Kafka does not have.
fn kafka_proxy(node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            thread::spawn(move || {
                let mut inner = Client::connect(node);
                let mut outer = Client::over(socket);
                while let Some(request) = outer.receive()
                    && i16::from_be_bytes([request[0], request[1]]) < 20_000
                {
                    inner.send_frame(&request);
                    outer.send_frame(&inner.receive().unwrap());
                }
            });
        }
    });
    address
}

/// The command said that the quorum had no leader, and mentioned `quorum recover`.
#[test]
fn health_works_through_a_proxy_that_knows_only_the_requests_of_kafka() {
    let lab = Lab::start();
    lab.run("cluster health --wait", "");
    let proxy = kafka_proxy(lab.address(1)).to_string();
    let said = run_against(&proxy, "cluster health", "").succeeded();
    assert!(said.starts_with("healthy"), "{said}");
}
