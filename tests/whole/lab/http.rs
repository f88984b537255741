//! Requests to the HTTP listener of a node, written by hand.

use std::net::TcpStream;

use base64::Engine as _;
use ottla_launch::NodeProcess;

use super::assert_says;
use super::client::Transport;
use super::wait::poll;

/// `HOST:PORT` of the listener, from the node's log. The scheme in the log must begin with
/// `scheme`.
pub(crate) fn http_address(node: &NodeProcess, scheme: &str) -> String {
    let words = format!("health at {scheme}");
    assert_says(node, &[&words]);
    let output = node.output();
    let line = output.iter().find(|line| line.contains(&words)).unwrap();
    line.rsplit_once("://").unwrap().1.to_owned()
}

/// A connection to the listener, whether it speaks TLS or not.
pub(crate) fn http_socket(node: &NodeProcess) -> TcpStream {
    TcpStream::connect(http_address(node, "http")).unwrap()
}

/// Sends the lines of `head`, an empty line and `body` as the connection's last request, and
/// returns the whole response.
pub(crate) fn exchange(mut stream: impl Transport, head: &str, body: &str) -> String {
    stream
        .write_all(format!("{head}\r\nConnection: close\r\n\r\n{body}").as_bytes())
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Sends `request` as it is, and reads one response without waiting for the connection's end.
/// `None` if the node has closed it.
pub(crate) fn round_trip(stream: &mut dyn Transport, request: &str) -> Option<String> {
    stream.write_all(request.as_bytes()).ok()?;
    next_response(stream)
}

/// `None` if the node has closed the connection.
pub(crate) fn next_response(stream: &mut dyn Transport) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok()?;
        head.push(byte[0].into());
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut body).ok()?;
    Some(head + str::from_utf8(&body).unwrap())
}

pub(crate) fn status_and_body(response: &str) -> (u16, String) {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        body.to_owned(),
    )
}

/// The header that logs in as `user:password`.
pub(crate) fn basic(login: &str) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(login);
    format!("Authorization: Basic {encoded}")
}

/// The status and the body. `login` is `user:password`.
pub(crate) fn http_get(stream: impl Transport, path: &str, login: Option<&str>) -> (u16, String) {
    let mut head = vec![get(path)];
    head.extend(login.map(basic));
    status_and_body(&exchange(stream, &head.join("\r\n"), ""))
}

/// Waits for a response that has all of `parts`.
#[track_caller]
pub(crate) fn shows(address: &str, path: &str, parts: &[&str]) {
    poll(|| {
        let response = exchange(TcpStream::connect(address).unwrap(), &get(path), "");
        match parts.iter().find(|part| !response.contains(**part)) {
            Some(part) => Err(format!("{response}\nlacks {part}")),
            None => Ok(()),
        }
    });
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost")
}
