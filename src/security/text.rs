//! Texts that every mechanism needs.

use base64::Engine as _;

/// Unpredictable text for a SCRAM exchange or a salt.
pub fn nonce() -> String {
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>())
}

/// As much of a text from the network as a log line should hold.
pub fn shortened(text: &str) -> &str {
    const BYTES_MAX: usize = 300;
    text.get(..text.floor_char_boundary(BYTES_MAX))
        .unwrap_or_default()
}
