//! What a node shows of itself: metrics, health, log levels, bundles, and what it tells systemd.

use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use ottla_launch::NodeCommand;

use crate::lab::http::{exchange, http_address, http_socket, shows};
use crate::lab::{Lab, OTTLA, PATIENCE};

fn http(lab: &Lab) -> String {
    http_address(lab.node(1), "http://")
}

#[test]
fn records_errors_and_lag_are_counted_and_lag_survives_restarts() {
    let mut lab = Lab::start();
    for topic in ["t", "unread"] {
        lab.run(&format!("topic create {topic}"), "");
        lab.run(&format!("bench produce {topic} --records 10"), "");
    }
    assert_ne!(lab.try_run("topic create t", "").code(), 0);
    lab.run(
        "group reset-offsets g --topic t --to-offset 3 --execute",
        "",
    );
    // The records of `bench` are not text, so the output is not read.
    let consumed = lab.try_run("consume unread --from-beginning --exit", "");
    assert_eq!(consumed.code(), 0, "{}", consumed.stderr());
    let size = std::fs::metadata(lab.data(1).join("unread-0/00000000000000000000.log"))
        .unwrap()
        .len();
    shows(
        &http(&lab),
        "/metrics",
        &[
            "ottla_requests_total{api=\"CreateTopics\"} 3\n",
            "{request=\"CreateTopics\",error=\"TOPIC_ALREADY_EXISTS\"} 1\n",
            "ottla_controller_active 1\n",
            &format!("ottla_out_bytes_total {size}\n"),
        ],
    );
    shows(
        &http(&lab),
        "/metrics/partitions",
        &[
            "ottla_topic_records_in_total{topic=\"t\"} 10\n",
            &format!("ottla_topic_in_bytes_total{{topic=\"unread\"}} {size}\n"),
        ],
    );
    for restart in [Lab::crash_and_restart, Lab::stop_and_restart] {
        restart(&mut lab, 1);
        shows(&http(&lab), "/readyz", &["200 OK"]);
        shows(
            &http(&lab),
            "/metrics",
            &[
                "ottla_group_lag_records{group=\"g\"} 7\n",
                "ottla_group_lag_seconds{group=\"g\"}",
            ],
        );
        shows(
            &http(&lab),
            "/metrics/partitions",
            &[
                "ottla_partition_high_watermark{topic=\"unread\",partition=\"0\"} 10\n",
                &format!("ottla_log_size_bytes{{topic=\"unread\",partition=\"0\"}} {size}\n"),
            ],
        );
        // No scrape opens a log that no group reads.
        shows(
            &http(&lab),
            "/debug/replicas.jsonl",
            &[r#""log":"Closed","start":0,"high_watermark":10"#],
        );
    }
}

#[test]
fn a_node_that_waits_for_its_peers_is_live_and_has_not_started() {
    let data = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = crate::lab::free_address().to_string();
    let own = crate::lab::free_address();
    let other = silent.local_addr().unwrap();
    let peers = format!("1@{own},2@{other}");
    let node = NodeCommand::node(OTTLA, data.path())
        .arguments(["--id", "1", "--peers", &peers, "--http", &address])
        .spawn()
        .unwrap();
    assert!(node.says(&["waiting for"], PATIENCE));
    shows(&address, "/livez", &["200 OK"]);
    shows(
        &address,
        "/startupz",
        &["503 Service", "waiting for the quorum"],
    );
    shows(&address, "/readyz", &["503 Service"]);
    shows(&address, "/metrics", &["ottla_ready 0\n"]);
}

#[test]
fn a_port_that_is_taken_stops_the_start_only_if_it_was_configured() {
    let data = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let command = NodeCommand::node(OTTLA, data.path());
    let refused = command
        .arguments(["--http", &taken.local_addr().unwrap().to_string()])
        .start();
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("http.listener=127.0.0.1:")
    );
    // If this fails, a node of another test has the port.
    let held = TcpListener::bind(ottla::config::DEFAULT_HTTP);
    let other = tempfile::tempdir().unwrap();
    let node = NodeCommand::node(OTTLA, other.path()).start().unwrap();
    assert!(held.is_err() || node.says(&["a port with --http"], PATIENCE));
    let answer = exchange(http_socket(&node), "HEAD /metrics HTTP/1.0", "");
    assert_eq!(answer.split(' ').nth(1), Some("200"));
}

#[test]
fn bad_requests_get_their_status() {
    let lab = Lab::with(&["http.allowed.hosts=ours.example"]);
    for (request, status) in [
        ("GET /metrics HTTP/1.1\r\nHost: theirs.example", "403"),
        (
            "GET /metrics HTTP/1.1\r\nHost: localhost\r\nOrigin: null",
            "403",
        ),
        ("POST /metrics HTTP/1.0", "405"),
        ("GET /metrics?names=both HTTP/1.0", "400"),
        ("GET /debug/ HTTP/1.0", "404"),
        ("\0\0\0\x08", "400"),
        ("HEAD /metrics HTTP/1.1\r\nHost: ours.example", "200"),
    ] {
        assert_eq!(
            exchange(http_socket(lab.node(1)), request, "")
                .split(' ')
                .nth(1),
            Some(status),
            "{request}"
        );
    }
}

#[test]
fn levels_change_while_a_node_runs_and_slow_requests_are_logged() {
    let lab = Lab::with(&["request.slow.ms=0"]);
    let debugged = |line| lab.run(line, "").matches("DEBUG").count();
    assert_eq!(debugged("node log-level ottla.net=debug"), 1);
    assert!(lab.node(1).says(&["DEBUG", "connection ended"], PATIENCE));
    assert_eq!(debugged("node log-level --reset ottla.net --id 1"), 0);
    lab.try_run("node log-level kafka=debug", "")
        .assert_failed(&["kafka does not exist"]);
    assert!(lab.node(1).says(
        &["slow request", "Metadata", "queue_ms=", "send_ms="],
        PATIENCE
    ));
}

#[test]
fn a_bundle_has_the_state_and_no_secret() {
    let lab = Lab::with(&[
        "num.partitions=7",
        "ssl.key.password=s3cret",
        "confluent.license=s3cret",
    ]);
    lab.run("topic create orders", "");
    let command = format!("debug bundle b.tar.gz --http {}", http(&lab));
    assert_eq!(lab.run(&command, ""), "b.tar.gz\n");
    lab.try_run(&command, "").assert_failed(&["exists"]);
    let unpacked = Command::new("tar")
        .arg("-xzOf")
        .arg(lab.path("b.tar.gz"))
        .output();
    let all = String::from_utf8(unpacked.unwrap().stdout).unwrap();
    for part in [
        "registered with the controller",
        r#""key":"num.partitions","value":"7""#,
        r#""key":"ssl.key.password","value":"(hidden)""#,
        r#""topic":"orders","partition":6,"leader":1"#,
        "ottla_leaders 7",
        "voters",
        r#""not_checked": []"#,
    ] {
        assert!(all.contains(part), "{part}");
    }
    assert!(!all.contains("s3cret") && !all.contains("missing:"));
}

#[test]
fn systemd_hears_of_start_status_and_stop() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("notify");
    let data = home.path().join("data");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let variable = format!("NOTIFY_SOCKET={}", path.display());
    let command = NodeCommand::new("env").arguments([
        &variable,
        OTTLA,
        "node",
        "start",
        "--listen",
        "127.0.0.1:0",
        "--data",
    ]);
    let node = command.arguments([data]).start().unwrap();
    let mut heard = String::new();
    let mut hears = |line: &str| {
        while !heard.contains(line) {
            let mut datagram = [0; 256];
            let len = socket.recv(&mut datagram).expect(line);
            heard += &String::from_utf8_lossy(&datagram[..len]);
        }
    };
    hears("READY=1");
    hears("STATUS=serving");
    node.stop().unwrap();
    hears("STOPPING=1");
}
