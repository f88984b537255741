//! The HTTP listener keeps connections alive, and answers every request however many there are.

use std::io::Write as _;
use std::net::TcpStream;

use crate::lab::http::{
    http_address, http_get, http_socket, next_response, round_trip, shows, status_and_body,
};
use crate::lab::{Lab, assert_says, free_address, until};

const PROBE: &str = "GET /livez HTTP/1.1\r\n\r\n";
const SCHEMA: &str = r#"{"schema":"\"int\""}"#;

/// The head of a lookup, which ends with status 404.
fn lookup(headers: &str) -> String {
    format!("POST /subjects/none HTTP/1.1\r\n{headers}\r\n\r\n")
}

fn status(response: Option<&str>) -> Option<u16> {
    response.map(|it| status_and_body(it).0)
}

/// One node with a working registry, whose HTTP listeners have 64 connections each.
fn small_node(settings: &[&str]) -> Lab {
    ottla_platform::process::raise_descriptor_limit().unwrap();
    let mut lab = Lab::alone();
    lab.open_files = Some(1024);
    lab.listen("PLAINTEXT", settings);
    shows(&http_address(lab.node(1), "http"), "/subjects", &["200 OK"]);
    lab
}

/// Starts lookups with bodies of `length` bytes, until one is refused. Returns those that the node
/// waits for, and the refusal.
fn fill_queue(lab: &Lab, length: usize) -> (Vec<TcpStream>, String) {
    let head = lookup(&format!("Expect: 100-continue\r\nContent-Length: {length}"));
    let mut invited = Vec::new();
    loop {
        let mut socket = http_socket(lab.node(1));
        let response = round_trip(&mut socket, &head).unwrap();
        if !response.starts_with("HTTP/1.1 100") {
            return (invited, response);
        }
        invited.push(socket);
        assert!(invited.len() < 64, "no connection is left for a probe");
    }
}

#[track_caller]
fn assert_busy(response: &str, reason: &str) {
    for part in [" 503 ", "retry-after: 1\r\n", "50302", reason] {
        assert!(response.contains(part), "{response}\nlacks {part}");
    }
}

/// Every answer had `Connection: close`.
#[test]
fn one_connection_carries_many_requests_and_delays_no_stop() {
    let mut lab = small_node(&[]);
    let mut socket = http_socket(lab.node(1));
    let length = SCHEMA.len();
    let plain = lookup(&format!("Content-Length: {length}")) + SCHEMA;
    let chunked =
        lookup("Transfer-Encoding: chunked") + &format!("{length:x}\r\n{SCHEMA}\r\n0\r\n\r\n");
    // Nobody reads this body, and it must not be taken for the next request.
    let unread = format!(
        "POST /livez HTTP/1.1\r\nContent-Length: {}\r\n\r\n{PROBE}",
        PROBE.len()
    );
    let old = "GET /livez HTTP/1.0\r\nConnection: keep-alive\r\n\r\n";
    let requests = [PROBE, &unread, &plain, &chunked, old, PROBE];
    let expected = [200, 405, 404, 404, 200, 200].map(Some);
    let one_by_one = requests.map(|request| status(round_trip(&mut socket, request).as_deref()));
    assert_eq!(one_by_one, expected);
    socket.write_all(requests.concat().as_bytes()).unwrap();
    let pipelined = requests.map(|_| status(next_response(&mut socket).as_deref()));
    assert_eq!(pipelined, expected);
    lab.stop(1);
    assert_eq!(next_response(&mut socket), None);
}

/// RFC 9112, sections 6.1 and 9.3, and RFC 9110, section 10.1.1.
#[test]
fn a_connection_ends_if_the_next_request_cannot_be_found_in_it() {
    let lab = small_node(&[]);
    let chunks = |text: &str| lookup("Transfer-Encoding: chunked") + text;
    let large = 3 << 20;
    for (request, expected) in [
        (
            lookup(&format!("Expect: 100-continue\r\nContent-Length: {large}")),
            413,
        ),
        (lookup(&format!("Content-Length: {large}")), 413),
        (chunks(&format!("{large:x}\r\n{}", " ".repeat(large))), 413),
        (chunks("not a length\r\n"), 400),
        (
            "POST /livez HTTP/1.1\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n".to_owned(),
            405,
        ),
    ] {
        let mut socket = http_socket(lab.node(1));
        let response = round_trip(&mut socket, &request).unwrap();
        assert_eq!(status_and_body(&response).0, expected, "{response}");
        assert!(response.contains("connection: close\r\n"), "{response}");
        assert_eq!(round_trip(&mut socket, PROBE), None, "{response}");
    }
}

/// New connections displaced calls that were in progress, and nothing was logged.
#[test]
fn a_full_queue_refuses_with_503_and_loses_neither_a_call_nor_a_probe() {
    let lab = small_node(&[]);
    let node = lab.node(1);
    let (invited, refusal) = fill_queue(&lab, SCHEMA.len());
    assert_busy(&refusal, "too many requests");
    let silent: Vec<_> = (0..100).map(|_| http_socket(node)).collect();
    assert_eq!(http_get(http_socket(node), "/livez", None).0, 200);
    let (_, metrics) = http_get(http_socket(node), "/metrics?names=ottla", None);
    assert!(metrics.contains("\nottla_http_requests_refused_total 1\n"));
    assert!(metrics.contains("\nottla_http_connections_displaced_total "));
    assert!(!metrics.contains("\nottla_http_connections_displaced_total 0\n"));
    drop(silent);
    for mut socket in invited {
        assert_eq!(
            status(round_trip(&mut socket, SCHEMA).as_deref()),
            Some(404)
        );
    }
    assert_says(node, &["WARN", "no room for a request"]);
}

#[test]
fn bodies_are_bounded_and_a_client_that_leaves_frees_their_room() {
    let lab = small_node(&[]);
    let (invited, refusal) = fill_queue(&lab, 2 << 20);
    assert_busy(&refusal, "too much memory");
    let count = invited.len();
    assert!((1..=32).contains(&count), "{count}");
    drop(invited);
    until("the room is free again", || {
        fill_queue(&lab, 2 << 20).0.len() == count
    });
}

/// A third of 100 simultaneous registrations got 503.
#[test]
fn a_request_waits_for_a_place() {
    let lab = small_node(&[]);
    let head = lookup(&format!("Content-Length: {}", SCHEMA.len()));
    let mut burst: Vec<_> = (0..55).map(|_| http_socket(lab.node(1))).collect();
    for socket in &mut burst {
        socket.write_all(head.as_bytes()).unwrap();
    }
    assert_eq!(http_get(http_socket(lab.node(1)), "/livez", None).0, 200);
    for socket in &mut burst {
        socket.write_all(SCHEMA.as_bytes()).unwrap();
    }
    for socket in &mut burst {
        assert_eq!(status(next_response(socket).as_deref()), Some(404));
    }
}

/// Of 600 simultaneous registrations, 344 were closed without an answer.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "macOS limits a backlog to 128")]
fn every_call_of_a_crowd_gets_an_answer() {
    let own = free_address().to_string();
    let lab = small_node(&[&format!("schema.registry.listener={own}")]);
    for address in [http_address(lab.node(1), "http"), own] {
        let call = |number| {
            let mut socket = TcpStream::connect(&address).unwrap();
            let length = SCHEMA.len();
            let request = format!(
                "POST /subjects/s{number}/versions HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{SCHEMA}"
            );
            socket.write_all(request.as_bytes()).unwrap();
            socket
        };
        let mut crowd: Vec<_> = (0..300).map(call).collect();
        let answers = crowd.iter_mut().map(|socket| next_response(socket));
        let statuses: Vec<_> = answers.map(|it| status(it.as_deref())).collect();
        assert!(!statuses.contains(&None), "{statuses:?}");
        assert!(statuses.contains(&Some(200)), "{statuses:?}");
    }
}
