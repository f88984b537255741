//! The registry on the coordinators' runtime.
//!
//! The state follows the committed log (G1). Changes take turns: each one is decided once the one
//! before it has come back from the log. Reads never wait for a change. A change that needs a
//! schema parsed gives up its turn, and comes back afterwards.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::batch::{UnreadableError, UnwritableError};
use ottla_coordinator::core::uncommitted::Uncommitted;
use ottla_coordinator::core::{AskId, Event};
use ottla_coordinator::{Encoded, Machine, Output};
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::NO_MIRROR;
use ottla_metadata::schemas::TOPIC;
use ottla_storage::Offset;
use ottla_storage::batch::{BatchBuilder, BatchView, NewRecord};
use ottla_storage::producer_state::TxnContext;
use ottla_storage::time::{MonoMillis, WallMillis};

use crate::call::Call;
use crate::decide::{Case, Decision};
use crate::entry::Entry;
use crate::reply::{Code, Reply, Result};
use crate::state::{Registry, Summary};

/// How long a change waits for its turn and its replication together. A broker that has passed it
/// on waits longer.
const CHANGE_WITHIN: Duration = Duration::from_secs(5);
const WAITING_MAX: usize = 128;

type Cx<'a> = ottla_coordinator::core::Cx<'a, Settings>;

/// What the machine needs to know of its topic's configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
}

/// A call that its caller is allowed to make.
pub struct Request {
    pub call: Arc<Call>,
    /// Whether the caller may describe a subject.
    pub sees: Box<dyn Fn(&str) -> bool + Send>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.call.fmt(f)
    }
}

impl Request {
    /// The answer of a cluster that has no `_schemas`, or `None` if the call has to write that
    /// topic.
    pub fn answer_without_topic(&self, read_only: Option<String>) -> Option<Reply> {
        let case = Case {
            registry: &Registry::default(),
            call: &self.call,
            sees: &*self.sees,
            highest_used_id: 0,
            read_only,
        };
        match case.decide() {
            Ok(Decision { entries, reply }) => entries.is_empty().then_some(reply),
            Err(refusal) => Some(refusal.into()),
        }
    }
}

/// The only partition of `_schemas`.
#[derive(Debug, Default)]
pub struct RegistryMachine {
    registry: Registry,
    replayed_end: Offset,
    waiting: VecDeque<(MonoMillis, AskId, Request)>,
    /// There is at most one batch.
    uncommitted: Uncommitted<(), (AskId, Reply)>,
    outputs: Vec<Output<Self>>,
    has_changed: bool,
}

fn unconfirmed() -> Reply {
    Code::Unconfirmed
        .because(
            "The change was not confirmed by the replicas of _schemas, and may still take effect: \
             see `ottla cluster health`, and try again.",
        )
        .into()
}

fn congested() -> Reply {
    Code::Unavailable
        .because(
            "Earlier changes are still waiting for the replicas of _schemas: see \
             `ottla cluster health`, and try again.",
        )
        .into()
}

fn why_read_only(image: &MetadataImage) -> Option<String> {
    if let Some(reason) = image.read_only() {
        return Some(format!("The schema registry is read-only. {reason}"));
    }
    let reason = match image
        .topics()
        .by_name(TOPIC)
        .and_then(|it| image.mirrors().writer_of(it.id()))
    {
        Some(NO_MIRROR) => "until the restore of _schemas has finished".to_owned(),
        Some(mirror) => format!(
            "while the mirror {mirror} copies _schemas: make the change at the source, or promote the mirror"
        ),
        None if image.is_registry_topic(TOPIC) => return None,
        None => {
            "because the topic _schemas may belong to another registry: stop that one, and run \
             `ottla schema enable --take-over`"
                .to_owned()
        }
    };
    Some(format!("The schema registry is read-only {reason}."))
}

fn batch_of(records: &[(String, Option<String>)], timestamp: WallMillis) -> Option<Vec<u8>> {
    let mut batch = BatchBuilder::new();
    for (key, value) in records {
        batch
            .append(&NewRecord {
                timestamp,
                key: Some(key.as_bytes()),
                value: value.as_ref().map(String::as_bytes),
                headers: &[],
            })
            .ok()?;
    }
    batch.build().ok()
}

impl RegistryMachine {
    fn decide(&self, cx: &Cx<'_>, request: &Request) -> Result<Decision> {
        let highest_used_id = self.registry.ids.highest_used_id(cx.image, cx.wall);
        let case = Case {
            registry: &self.registry,
            call: &request.call,
            sees: &*request.sees,
            highest_used_id,
            read_only: why_read_only(cx.image),
        };
        let mut decision = case.decide()?;
        let ids = decision.entries.iter().map(|entry| match entry {
            Entry::Version(_, _, Some(it)) => it.id.max(highest_used_id),
            _ => highest_used_id,
        });
        // G2: compaction may remove every other record that has the highest id.
        decision.entries.extend(ids.max().map(Entry::HighestId));
        Ok(decision)
    }

    fn answer(&mut self, ask: AskId, reply: Reply) {
        self.outputs.push(Output::Answer(ask, reply));
    }

    fn on_request(&mut self, cx: &Cx<'_>, ask: AskId, request: Request) {
        if request.call.change().is_none() {
            let reply = self
                .decide(cx, &request)
                .map_or_else(Reply::from, |it| it.reply);
            return self.answer(ask, reply);
        }
        // A producer whose schema is known must start even while a change is stuck.
        let is_full = self.waiting.len() >= WAITING_MAX;
        if (is_full || self.uncommitted.last().is_some())
            && let Some(reply) = self.list(cx, &request)
        {
            self.answer(ask, reply);
        } else if is_full {
            self.answer(ask, congested());
        } else {
            self.waiting
                .push_back((cx.now.saturating_add(CHANGE_WITHIN), ask, request));
        }
    }

    fn on_high_watermark(&mut self, cx: &Cx<'_>, high_watermark: Offset) {
        // The last records were lost, and an operator has accepted that.
        if self.replayed_end < high_watermark {
            self.registry.ids.mark_doubtful();
        }
        for (ask, reply) in self
            .uncommitted
            .committed(high_watermark)
            .into_iter()
            .flat_map(|it| it.waiters)
        {
            self.answer(ask, reply);
        }
        while self.uncommitted.last().is_none()
            && let Some((until, ask, request)) = self.waiting.pop_front()
        {
            if let Err(refusal) = self.start_change(cx, until, ask, &request) {
                self.answer(ask, refusal.into());
            }
        }
    }

    fn start_change(
        &mut self,
        cx: &Cx<'_>,
        until: MonoMillis,
        ask: AskId,
        request: &Request,
    ) -> Result<()> {
        let Decision { entries, reply } = self.decide(cx, request)?;
        if entries.is_empty() {
            self.answer(ask, reply);
            return Ok(());
        }
        let records = self.registry.records(&entries);
        let record_count = records.len();
        let max = cx.settings.batch_bytes_max;
        let bytes = batch_of(&records, cx.wall).filter(|it| it.len() <= max);
        let bytes = bytes.ok_or_else(|| {
            Code::SchemaTooLarge.because(format!(
                "The change does not fit into {max} bytes: raise max.message.bytes of the topic \
                 _schemas."
            ))
        })?;
        let id = self.uncommitted.push((), record_count);
        self.uncommitted.wait(id, until, (ask, reply));
        self.outputs.push(Output::Append(Encoded {
            id,
            bytes,
            record_count,
            txn: TxnContext::default(),
        }));
        Ok(())
    }

    fn answer_overdue(&mut self, now: MonoMillis) {
        for (ask, _) in self.uncommitted.overdue(now) {
            self.answer(ask, unconfirmed());
        }
        while let Some((_, ask, _)) = self.waiting.pop_front_if(|(until, ..)| *until <= now) {
            self.answer(ask, congested());
        }
    }
}

impl Machine for RegistryMachine {
    const TOPIC: &'static str = TOPIC;
    const SUBJECT: &'static str = "schemas";
    const THREAD: &'static str = "registry";
    const FOLLOWS_LOG: bool = true;

    type Settings = Settings;
    type Request = Request;
    type Response = Reply;
    /// The broker shows the latest summary for as long as its machine lives.
    type Work = Summary;

    fn replay(&mut self, batch: &BatchView<'_>) -> std::result::Result<(), UnreadableError> {
        (self.replayed_end, self.has_changed) = (batch.header().next_offset(), true);
        self.registry.replay(batch)
    }

    fn list(&self, cx: &Cx<'_>, request: &Request) -> Option<Reply> {
        if !request.call.is_timeless() {
            return None;
        }
        match self.decide(cx, request) {
            Ok(decision) => decision.entries.is_empty().then_some(decision.reply),
            // The caller comes back after the work, and the call may succeed then.
            Err(_) => request.call.notes.check_complete().err().map(Reply::from),
        }
    }

    fn start(&mut self, _: &Cx<'_>) -> usize {
        self.registry.summary().versions
    }

    fn handle(&mut self, cx: &Cx<'_>, event: Event<Request>) {
        match event {
            Event::Ask(ask, request) => self.on_request(cx, ask, request),
            Event::Appended(batch, end) => self.uncommitted.appended(batch, end),
            Event::Committed(high_watermark) => self.on_high_watermark(cx, high_watermark),
            Event::Tick => self.answer_overdue(cx.now),
            Event::Metadata(_) | Event::Refused(..) => {}
        }
    }

    fn work_done(&mut self, _: &Cx<'_>, _: Summary) {}

    fn flush(&mut self, _: &Cx<'_>) -> std::result::Result<Vec<Output<Self>>, UnwritableError> {
        if std::mem::take(&mut self.has_changed) {
            self.outputs
                .insert(0, Output::Work(self.registry.summary()));
        }
        Ok(std::mem::take(&mut self.outputs))
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        self.uncommitted
            .next_deadline()
            .or_else(|| Some(self.waiting.front()?.0))
    }

    /// Only a call that has changed nothing is left for the runtime to refuse, so a broker can
    /// repeat every refused call.
    fn end(mut self) -> Vec<(AskId, Reply)> {
        if let Some(deadline) = self.uncommitted.next_deadline() {
            self.answer_overdue(deadline);
        }
        let answers = self.outputs.into_iter().filter_map(|output| match output {
            Output::Answer(ask, reply) => Some((ask, reply)),
            Output::Append(_) | Output::Work(_) => None,
        });
        answers.collect()
    }
}
