//! The list of problems (decision 0043). Every component of a node reports into it, and health,
//! `doctor`, the console, the debug bundle and the metrics read it.
//!
//! Nodes and command lines of different releases exchange these types as JSON, so a field that is
//! added later must be optional.

mod changes;
mod code;
mod elections;
mod list;

use std::fmt::Display;

use serde::{Deserialize, Serialize};

pub use self::code::Code;
pub use self::elections::{ELECTION_WAIT_ENTRY, ElectionWait, WaitReason};
pub use self::list::{Problems, Reporter};
use crate::clock;

/// This prefix and a node's id name the [facts resource](crate::facts::FACTS_RESOURCE) whose
/// entries are that node's problems.
pub const OF_NODE: &str = "problems:";
/// The resource with the problems of all nodes that are only controllers. Clients cannot reach
/// those, so the broker asks them.
pub const OF_CONTROLLERS: &str = "controller-problems";
/// The name of an entry that holds a [`Problem`].
pub const PROBLEM_ENTRY: &str = "problem";
/// The name of an entry that holds a [`NotChecked`].
pub const NOT_CHECKED_ENTRY: &str = "not-checked";

// Together these limits let a problem fit into one string of Kafka's protocol.
const AFFECTED_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 300;
const TEXT_CHARS_MAX: usize = 1500;

/// How urgent a problem is. The most urgent one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The cluster is not healthy, and a rolling restart must wait.
    Error,
    /// Something fails or is about to, but it is safe to restart a node.
    Warning,
    /// Nothing fails.
    Notice,
}

impl Severity {
    /// The name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// Something that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The name of a [`Code`]. A newer node may send one that this release does not know.
    pub code: String,
    pub severity: Severity,
    /// The node that reports the problem, unless the command line has found it.
    pub node: Option<i32>,
    /// The first few affected resources, each as `KIND:NAME`.
    pub affects: Vec<String>,
    /// When the problem was first noticed, in milliseconds since 1970.
    pub since_ms: i64,
    pub message: String,
    pub cure: String,
}

impl Problem {
    /// A problem that begins now and has the usual cure of its code.
    pub fn new(code: Code, message: impl AsRef<str>) -> Self {
        Self {
            code: code.name().to_owned(),
            severity: code.severity(),
            node: None,
            affects: Vec::new(),
            since_ms: clock::wall().as_millis(),
            message: clipped(message.as_ref(), TEXT_CHARS_MAX),
            cure: code.cure().to_owned(),
        }
    }

    /// Adds affected resources of one kind. Only users who may describe a `topic`, `partition` or
    /// `group` see its problems.
    #[must_use]
    pub fn affecting(mut self, kind: &str, names: impl IntoIterator<Item = impl Display>) -> Self {
        for name in names.into_iter().take(AFFECTED_MAX) {
            self.add_affected(&format!("{kind}:{name}"));
        }
        self
    }

    /// Replaces the usual cure with a more exact one.
    #[must_use]
    pub fn with_cure(mut self, cure: impl AsRef<str>) -> Self {
        self.cure = clipped(cure.as_ref(), TEXT_CHARS_MAX);
        self
    }

    /// Replaces the message.
    pub fn reword(&mut self, message: impl AsRef<str>) {
        self.message = clipped(message.as_ref(), TEXT_CHARS_MAX);
    }

    /// The code, if this release knows it.
    pub fn known_code(&self) -> Option<Code> {
        Code::ALL.iter().copied().find(|it| it.name() == self.code)
    }

    /// Takes over the age and the resources of `other` if that is another report of this problem,
    /// and returns whether it is.
    pub fn absorb(&mut self, other: &Self) -> bool {
        let is_same = self.code == other.code
            && (self.node.is_none() || (self.node == other.node && self.continues(other)));
        if is_same {
            self.since_ms = self.since_ms.min(other.since_ms);
            for resource in &other.affects {
                self.add_affected(resource);
            }
        }
        is_same
    }

    /// A problem stays the same while its wording changes, and while some of the affected resources
    /// come and go.
    fn continues(&self, earlier: &Self) -> bool {
        self.code == earlier.code
            && (self.affects == earlier.affects
                || self.affects.iter().any(|it| earlier.affects.contains(it)))
    }

    fn add_affected(&mut self, resource: &str) {
        let resource = clipped(resource, NAME_CHARS_MAX);
        if self.affects.len() < AFFECTED_MAX && !self.affects.contains(&resource) {
            self.affects.push(resource);
        }
    }
}

/// Says why a list may lack some problems.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotChecked {
    pub node: Option<i32>,
    pub reason: String,
    /// Whether an error is among what the list lacks, so that no verdict can be "healthy".
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_errors: bool,
}

/// The problems of a node or a cluster at one moment.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Listing {
    pub problems: Vec<Problem>,
    pub not_checked: Vec<NotChecked>,
    /// The causes of `partition-leaderless`, if they were requested from the controller.
    #[serde(skip)]
    pub election_waits: Vec<ElectionWait>,
}

impl Listing {
    /// Notes that something could not be checked.
    pub fn skip(&mut self, node: Option<i32>, reason: impl AsRef<str>) {
        self.leave_out(node, reason.as_ref(), false);
    }

    /// Notes that some problems are not listed.
    pub fn leave_out(&mut self, node: Option<i32>, reason: &str, hides_errors: bool) {
        self.not_checked.push(NotChecked {
            node,
            reason: clipped(reason, TEXT_CHARS_MAX),
            hides_errors,
        });
    }

    /// Adds one entry of a node's response. An entry that this release cannot read counts as not
    /// checked.
    pub fn read_entry(&mut self, name: &str, json: &str) {
        let read = match name {
            PROBLEM_ENTRY => serde_json::from_str(json).map(|it| self.problems.push(it)),
            // A wait with a reason of a newer release is left out, and the reader guesses it.
            ELECTION_WAIT_ENTRY => {
                let wait = serde_json::from_str::<ElectionWait>(json);
                self.election_waits.extend(wait.ok());
                Ok(())
            }
            _ => serde_json::from_str(json).map(|it| self.not_checked.push(it)),
        };
        if let Err(error) = read {
            self.skip(None, format!("a node's report cannot be read: {error}"));
        }
    }

    /// Adds everything that `other` lists.
    pub fn append(&mut self, other: Self) {
        self.problems.extend(other.problems);
        self.not_checked.extend(other.not_checked);
        self.election_waits.extend(other.election_waits);
    }
}

fn clipped(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_problem_fits_a_string_of_the_protocol() {
        let escaped = "\u{1}".repeat(40_000);
        let problem = Problem::new(Code::QueueStalled, &escaped)
            .with_cure(&escaped)
            .affecting("group", [&escaped])
            .affecting("partition", (0..1000).map(|it| format!("{it:t<400}")));
        assert!(i16::try_from(serde_json::to_string(&problem).unwrap().len()).is_ok());
    }

    #[test]
    fn an_unknown_code_is_kept_and_an_unreadable_entry_is_not_checked() {
        let json = serde_json::to_string(&Problem::new(Code::DiskLow, "low")).unwrap();
        let mut listing = Listing::default();
        listing.read_entry(PROBLEM_ENTRY, &json.replace("disk-low", "newer"));
        listing.read_entry(PROBLEM_ENTRY, "{}");
        assert_eq!(listing.problems[0].code, "newer");
        assert_eq!((listing.problems.len(), listing.not_checked.len()), (1, 1));
    }
}
