//! Bodies of every message: they are refused or read, and what was read is written to bytes that
//! read the same.
//!
//! Three bytes choose the message: which API, request or response, which version.
#![no_main]

#[path = "../../src/wire/tests/wire/dispatch.rs"]
#[allow(dead_code, reason = "shared with the tests of ottla-wire")]
mod dispatch;

use dispatch::{Subject, recode};
use libfuzzer_sys::fuzz_target;
use ottla_wire::api::ApiKey;

fuzz_target!(|input: &[u8]| {
    let Some(([api, direction, version], body)) = input.split_first_chunk() else {
        return;
    };
    let api = ApiKey::ALL[usize::from(*api) % ApiKey::ALL.len()];
    let subject = if direction % 2 == 0 {
        Subject::request(api)
    } else {
        Subject::response(api)
    };
    let known = api.advertised();
    let version = known.min + i16::from(*version) % (known.max - known.min + 1);
    if let Ok(bytes) = recode(subject, version, body) {
        // Unknown tags, unknown error codes and long varints are gone by now.
        assert_eq!(
            recode(subject, version, &bytes),
            Ok(bytes),
            "{api} v{version}"
        );
    }
});
