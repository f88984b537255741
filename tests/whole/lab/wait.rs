//! Waiting for a condition, with one deadline for all tests.

use std::fmt::Debug;
use std::time::Duration;

use ottla::clock::mono;
use ottla_launch::NodeProcess;

/// Far above what anything here takes: only a hang meets it.
pub(crate) const PATIENCE: Duration = Duration::from_mins(1);
/// The time between two attempts, which leaves the processor to the nodes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Waits until something is so.
#[track_caller]
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    poll(|| is_so().then_some(()).ok_or_else(|| what.to_owned()));
}

/// Asks until the answer is the one that is waited for.
#[track_caller]
pub(crate) fn until_answer<T: Debug>(mut ask: impl FnMut() -> T, is_it: impl Fn(&T) -> bool) -> T {
    poll(|| match ask() {
        found if is_it(&found) => Ok(found),
        found => Err(format!("still {found:?}")),
    })
}

/// Repeats an attempt until it succeeds. At the deadline the test fails with the last error.
#[track_caller]
pub(super) fn poll<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    poll_with_pause(PAUSE_MIN, attempt)
}

/// Like [`poll`], with at least `pause_min` between two attempts.
///
/// An attempt that starts a process would keep a core busy for the whole wait. So the pause after a
/// slow attempt grows, but only to an eighth of the time that has passed.
#[track_caller]
pub(super) fn poll_with_pause<T>(
    pause_min: Duration,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> T {
    let began = mono();
    loop {
        let attempted = mono();
        match attempt() {
            Ok(found) => return found,
            Err(what) => assert!(
                mono().since(began) < PATIENCE,
                "gave up after {PATIENCE:?}: {what}"
            ),
        }
        let cost = mono().since(attempted);
        let waited = mono().since(began);
        let pause = (cost * 10).min(waited / 8);
        std::thread::park_timeout(pause.clamp(pause_min, PAUSE_MAX));
    }
}

/// Waits for a line of the log with all these words.
#[track_caller]
pub(crate) fn assert_says(node: &NodeProcess, words: &[&str]) {
    assert!(node.says(words, PATIENCE), "no line with {words:?}");
}
