//! The console's calls as a proxy passes them on. The proof `console/behind-nginx` uses a real
//! proxy and a browser.

use crate::lab::Lab;
use crate::lab::http::{exchange, http_get, http_socket, status_and_body};

/// Behind nginx's `Host $host`, which leaves out the port, the console's own calls were refused,
/// and those of a page on port 443 were not.
#[test]
fn the_console_answers_only_its_own_page_behind_a_proxy() {
    let lab = Lab::with(&["http.allowed.hosts=console.example"]);
    let call = |origin: &str, site: &str| {
        let head = format!(
            "POST /console/api/user HTTP/1.1\r\nHost: console.example\r\nOrigin: {origin}\r\nSec-Fetch-Site: {site}\r\n\
             Connection: close\r\nContent-Type: application/json\r\nContent-Length: 0"
        );
        status_and_body(&exchange(http_socket(lab.node(1)), &head, "")).0
    };
    let statuses = [
        call("https://console.example:8443", "same-origin"),
        call("https://console.example:3000", "same-site"),
        call("https://console.example", "same-site"),
    ];
    assert_eq!(statuses, [200, 403, 403]);
}

/// Over plain HTTP a browser sends no `Sec-Fetch-Site`, and a proxy may allow other origins to send
/// any header.
#[test]
fn only_the_own_page_can_read_the_secret_that_passes_a_proxy() {
    let lab = Lab::with(&["http.allowed.hosts=console.example"]);
    let ask = |target: &str, secret: &str| {
        let head = format!(
            "{target} HTTP/1.1\r\nHost: console.example\r\nOrigin: http://console.example:8080\r\nX-Ottla-Secret: {secret}\r\n\
             Content-Type: application/json\r\nContent-Length: 0"
        );
        status_and_body(&exchange(http_socket(lab.node(1)), &head, "")).0
    };
    let (_, secret) = http_get(http_socket(lab.node(1)), "/console/secret", None);
    let statuses = [
        ask("GET /console/secret", ""),
        ask("POST /console/api/user", ""),
        ask("POST /console/api/user", &secret),
    ];
    assert_eq!(statuses, [403, 403, 200]);
}
