//! The tests of the log are in `storage/tests/logs`.
