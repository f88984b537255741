//! The checker of the log workload: from a history to a verdict.
//!
//! Pure: the same history gives the same [`Verdict`]. The names of the anomalies and the rules of
//! evidence are those of Jepsen's Kafka workload, so that both checkers can be compared on one
//! file. Only `phantom` and `future-read` are our own, because Jepsen's checker throws on the first
//! and allows the second.
//!
//! - The order of a key's values comes from polls of any outcome, and from sends that must have
//!   committed. Gaps (markers, aborted records) are ignored: a value's *rank* counts only the
//!   offsets that hold a value.
//! - A key with two values at one offset has no order. The checks that need an order (skips,
//!   cycles) leave that key out, and the verdict names it.
//! - Time is O(n log n) in the micro-operations; nothing depends on how large an offset is.

mod anomaly;
pub(crate) mod cycle;
pub(crate) mod facts;
mod graph;
mod order;
mod report;
mod scc;
#[cfg(test)]
mod tests;
pub(crate) mod value;
mod verdict;

use std::path::Path;

pub use anomaly::{Anomaly, Class, Dependency, Evidence, Sighting, Step};
pub use verdict::{Acks, Counts, Doubt, Rules, Verdict, Word};

use crate::history::{History, ReadError};
use facts::Facts;

/// Judges a history.
pub fn check(history: &History, rules: Rules) -> Verdict {
    check_with(history, rules, |_| Vec::new())
}

/// Judges a history of a workload with further guarantees, whose anomalies `find_more` returns.
pub(crate) fn check_with(
    history: &History,
    rules: Rules,
    find_more: impl FnOnce(&Facts<'_>) -> Vec<Anomaly>,
) -> Verdict {
    let attempts = history.attempts();
    let facts = match Facts::gather(attempts) {
        Ok(facts) => facts,
        Err(doubt) => return Verdict::unknown(attempts, doubt),
    };
    let mut anomalies = value::find(&facts);
    anomalies.extend(order::find(&facts));
    anomalies.extend(cycle::find(&facts));
    anomalies.extend(find_more(&facts));
    Verdict::new(&facts, anomalies, rules, history.is_cut_off())
}

/// Reads and judges a file; the verdict prints itself for people, and as JSON with
/// [`Verdict::write_json`].
///
/// # Errors
/// A line is not an operation, or contradicts an earlier one, so there is no history to judge.
pub fn check_file(path: &Path, rules: Rules) -> Result<Verdict, ReadError> {
    History::read(path).map(|history| check(&history, rules))
}
