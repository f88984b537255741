//! The context in which a group handles an event, and the effects that it returns.

use std::fmt::{self, Write as _};

use ottla_config::GroupConfig;
use ottla_config::group::Timing;

use super::names::GroupId;
use super::record::Record;
use super::request::{AskId, Response};

/// The clocks, metadata and settings for a group's decisions.
pub type Cx<'a> = crate::core::Cx<'a, GroupConfig>;

impl Cx<'_> {
    /// The timeouts and intervals of a consumer group. The group's own settings override the
    /// broker's.
    pub(crate) fn timing(&self, group: &GroupId) -> Timing {
        let own = self.image.group_overrides(group.as_str());
        self.settings.consumer.timing(own)
    }
}

/// The records, responses and log messages that result from one event.
///
/// The group has already applied the records to its in-memory state, except for offset records. The
/// coordinator holds the responses back until these records, and all earlier records about the
/// group's members, are committed.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The records to append in one batch, in this order.
    pub records: Vec<Record>,
    /// The responses to send, each with the id of the request that it answers. No request is
    /// answered twice.
    pub answers: Vec<(AskId, Response)>,
    /// Messages for the node's log, such as the reason for a rebalance or for the removal of a
    /// member.
    pub notes: Vec<String>,
}

/// Formats a client's reason for joining or leaving as the suffix of a log message. A long reason
/// is truncated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Said<'a>(pub Option<&'a str>);

/// A client's reason for joining or leaving is truncated to this many characters in log messages,
/// as in Kafka's clients.
const LOGGED_REASON_CHARS_MAX: usize = 255;

impl fmt::Display for Said<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(said) = self.0.filter(|said| !said.is_empty()) else {
            return Ok(());
        };
        f.write_str(": ")?;
        let mut said = said.chars().take(LOGGED_REASON_CHARS_MAX);
        said.try_for_each(|c| f.write_char(c))
    }
}

impl Effects {
    /// Queues a record for appending.
    pub(crate) fn write(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Queues a message for the node's log.
    pub(crate) fn note(&mut self, note: fmt::Arguments<'_>) {
        self.notes.push(note.to_string());
    }

    /// Queues the response to a request.
    pub(crate) fn answer(&mut self, ask: AskId, response: Response) {
        self.answers.push((ask, response));
    }
}
