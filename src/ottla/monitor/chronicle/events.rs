//! A broker's starts and problems of the last day. Each has its own limit, so that a flood of
//! problems hides no restart.

use serde::{Deserialize, Serialize};

use crate::telemetry::history::{Event, EventKind, Span};
use crate::telemetry::problems::{Problem, Severity};

pub(super) const EVENTS_MAX: usize = 100;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Events {
    starts: Vec<Event>,
    problems: Vec<Event>,
}

impl Events {
    /// Adds a start, which ends the problems of the previous process.
    pub(super) fn note_start(&mut self, start: Event) {
        self.note_problems(start.broker, start.since_ms, Vec::new());
        push(&mut self.starts, start);
    }

    /// Opens an event for each new problem, and closes those whose problems are no longer among the
    /// `current` ones.
    pub(super) fn note_problems(&mut self, broker: i32, now_ms: i64, mut current: Vec<Problem>) {
        current.retain(|it| it.severity != Severity::Notice);
        for event in self.problems.iter_mut().filter(|it| it.until_ms.is_none()) {
            let count = current.len();
            if let Some(known) = &mut event.problem {
                current.retain(|it| !known.absorb(it));
            }
            if current.len() == count {
                event.until_ms = Some(now_ms);
            }
        }
        current.sort_by_key(|it| it.severity);
        for problem in current.into_iter().take(EVENTS_MAX) {
            let event = Event {
                broker,
                kind: EventKind::Problem,
                since_ms: problem.since_ms,
                until_ms: None,
                problem: Some(problem),
            };
            push(&mut self.problems, event);
        }
        let oldest_ms = now_ms.saturating_sub(Span::Day.length_ms());
        for events in [&mut self.starts, &mut self.problems] {
            events.retain(|it| it.until_ms.is_none_or(|until| until >= oldest_ms));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Event> {
        self.starts.iter().chain(&self.problems)
    }
}

/// In a full list, the event replaces the oldest one that has ended.
fn push(events: &mut Vec<Event>, event: Event) {
    if events.len() >= EVENTS_MAX {
        let Some(ended) = events.iter().position(|it| it.until_ms.is_some()) else {
            return;
        };
        events.remove(ended);
    }
    events.push(event);
}
