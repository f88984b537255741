//! Formats sizes, times and counts for the messages of the command line and of the node.

use jiff::Timestamp;

/// Bytes as people read them: `640 B`, `1.5 KiB`, `12.0 GiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut tenths = u128::from(count) * 10;
    let mut named = None;
    for unit in UNITS {
        if tenths < 10_240 {
            break;
        }
        tenths /= 1024;
        named = Some(unit);
    }
    match named {
        Some(unit) => format!("{}.{} {unit}", tenths / 10, tenths % 10),
        None => format!("{count} B"),
    }
}

/// Milliseconds since 1970 as RFC 3339 with milliseconds, or the number itself where no calendar
/// reaches.
pub fn rfc3339(ms: i64) -> String {
    Timestamp::from_millisecond(ms)
        .map_or_else(|_| ms.to_string(), |timestamp| format!("{timestamp:.3}"))
}

/// `1 topic` or `2 topics`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
