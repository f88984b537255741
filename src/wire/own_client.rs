//! Recognizes ottla's own client, which the command line, the console and mirrors share. Pure: it
//! uses no I/O and no clock.
//!
//! Any program can send this client id, so it grants no permission.
//! docs/formats/protocol-extensions.md lists everything that it changes.

/// The client id in the headers of its requests.
pub const CLIENT_ID: &str = "ottla-cli";

/// Whether a request with this client id comes from ottla's own client.
pub fn is_own_client(client_id: &str) -> bool {
    client_id == CLIENT_ID
}
