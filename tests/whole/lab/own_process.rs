//! Runs a test in a process of its own.
//!
//! A node that `ottla::cli::run` starts inside a test installs the global log subscriber, catches
//! SIGINT and SIGTERM, and raises the limit of descriptors. After a fatal error it also leaves its
//! threads running. No other test may inherit that.

use std::net::SocketAddr;
use std::process::Command;
use std::{env, thread};

use super::free_address;

/// Set only in the child. The parent picks the address, because the child cannot know which ports
/// other tests hold.
const ADDRESS: &str = "WHOLE_TEST_ADDRESS";

/// Runs the calling test again in a new process, where `test` is called with a free address.
pub(crate) fn in_own_process(test: impl FnOnce(SocketAddr)) {
    if let Ok(address) = env::var(ADDRESS) {
        return test(address.parse().unwrap());
    }
    // The test harness names each thread after its test.
    let output = Command::new(env::current_exe().unwrap())
        .args([thread::current().name().unwrap(), "--exact"])
        .env(ADDRESS, free_address().to_string())
        .output()
        .unwrap();
    let [said, logged] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    // A name that matches no test would also exit with success.
    assert!(
        output.status.success() && said.contains(" 1 passed;"),
        "{said}{logged}"
    );
}
