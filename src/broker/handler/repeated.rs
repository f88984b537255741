//! Finds duplicates in a request, such as a topic that is named twice, and limits the memory that
//! the answers to them take.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::error_code::ErrorCode;

use crate::request::context::Context;
use crate::request::limits;

/// The message that accompanies the error of [`AnswerBudget::admit`].
pub(super) const ANSWER_TOO_LARGE: &str = "The answer is too large for this node's memory. \
    Name each resource once, or send smaller requests.";

/// Limits an answer in which one entry can be large, such as all producers of a partition.
///
/// The first mention of each key is always answered, because the node already holds that much
/// state. Further mentions are answered too, as in Kafka, until the budget is used up.
#[derive(Debug)]
pub(super) struct AnswerBudget<K> {
    seen: BTreeSet<K>,
    bytes_left: usize,
    has_refused: bool,
}

impl<K: Ord> AnswerBudget<K> {
    pub(super) fn new() -> Self {
        Self {
            seen: BTreeSet::new(),
            bytes_left: limits::answer_bytes_max(),
            has_refused: false,
        }
    }

    /// Fails with the error code for the entry if `key` must not be answered again. The first
    /// refusal is logged.
    pub(super) fn admit(&mut self, cx: &Context, key: K) -> Result<(), ErrorCode> {
        if self.seen.insert(key) || self.bytes_left > 0 {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_refused, true) {
            tracing::warn!(
                peer = %cx.connection.peer,
                client_id = cx.client_id.as_deref().map(ottla_security::shortened),
                api = %cx.api,
                "refused entries of a request whose answer is too large for this node's memory; make the client name each \
                 resource once and send smaller requests, or give the node more memory"
            );
        }
        Err(ErrorCode::InvalidRequest)
    }

    /// Counts `bytes` of the answer. They count twice, because encoding the answer copies them.
    pub(super) fn spend(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(2 * bytes);
    }
}

/// Returns two lists: the items with a unique key, and the first item of each repeated key.
pub(super) fn split_unique_and_repeated<T, K: Ord>(
    items: Vec<T>,
    key: impl Fn(&T) -> K,
) -> (Vec<T>, Vec<T>) {
    let mut counts = BTreeMap::new();
    for item in &items {
        *counts.entry(key(item)).or_insert(0_usize) += 1;
    }
    let mut single = Vec::new();
    let mut repeated = Vec::new();
    for item in items {
        match counts.remove(&key(&item)) {
            Some(1) => single.push(item),
            Some(_) => repeated.push(item),
            None => {}
        }
    }
    (single, repeated)
}
