//! Only `src/platform` makes calls that differ between Linux and macOS. The proof
//! `install/compiles-for-macos` finds the calls that macOS lacks, and this rule also finds those
//! that compile there and behave differently.

use super::{assert_none, code_lines, is_test_file, production_part, sources};

const WORDS: &[&str] = &[
    "target_os",
    "target_vendor",
    "os::linux",
    "libc::",
    "\"/proc",
    "\"/sys",
    ".sync_all(",
    ".sync_data(",
    "fs::fsync",
    "fdatasync(",
    "fallocate",
    "fadvise",
    "OFlags::DIRECT",
    "sendfile(",
    "SendFlags",
    "Shutdown::Both",
    "Shutdown::Read",
    "tcp_user_timeout",
    "nice(",
    "setpriority",
    "setrlimit",
    "sysinfo",
    "death_signal",
];

/// reqwest opens its own sockets, and has this option only on Linux.
const EXEMPT: (&str, &[&str]) = (
    "src/remote/transport/connector.rs",
    &["target_os", "tcp_user_timeout"],
);

#[test]
fn only_the_platform_layer_depends_on_the_system() {
    let mut found = Vec::new();
    for (path, text) in sources(&["src", "storage/src", "raft/src"]) {
        if path.starts_with("src/platform/") || is_test_file(&path) {
            continue;
        }
        for (number, line) in code_lines(&production_part(&text)) {
            for word in WORDS.iter().filter(|word| line.contains(**word)) {
                if path != EXEMPT.0 || !EXEMPT.1.contains(word) {
                    found.push(format!("{path}:{number}: {word}"));
                }
            }
        }
    }
    assert_none("use or extend src/platform instead", &found);
}
