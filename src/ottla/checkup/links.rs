//! What one node knows about its links to the others. Pure.
//!
//! Silences and delays are measured in the time that this process was *awake*. A node that was
//! paused therefore blames nobody.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::calendar::Reading;
use super::messages::{Observations, Report, Sight};
use crate::metadata::{BrokerEpoch, BrokerId};

pub(super) const TICK: Duration = Duration::from_millis(250);
/// In a large cluster, the interval grows by this for each node, so that a node makes at most 40
/// calls a second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(25);
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// A port or a direction counts as broken this long after a sign of life was due.
const BROKEN_AFTER: Duration = Duration::from_secs(2);
/// The inter-broker port is probed this many times less often.
const PROBE_FACTOR: u32 = 4;
/// A probe waits behind clients' requests, so only this part of its delay counts.
const PROBE_DISCOUNT: u64 = 8;
/// A reading of another clock and a measurement of the disks count for this long.
const RECENT: Duration = Duration::from_secs(10);
/// A clone exits once it knows what it is, so its report has to outlast it.
const CLONE_REPORTED_FOR: Duration = Duration::from_secs(20);

/// The latest delays in milliseconds.
#[derive(Debug, Default)]
struct Delays {
    latest: [u64; 16],
    best: Option<u64>,
}

impl Delays {
    fn add(&mut self, millis: u64) {
        self.latest.rotate_right(1);
        self.latest[0] = millis;
        self.best = Some(self.best.map_or(millis, |best| best.min(millis)));
    }

    /// The delay that more than a third of them reach. A limping node is quick now and then, and a
    /// healthy one stalls now and then.
    fn typical(&self) -> u64 {
        let mut sorted = self.latest;
        sorted.sort_unstable();
        sorted[sorted.len() * 2 / 3]
    }

    fn lateness(&self) -> u64 {
        let best = self.best.unwrap_or(0);
        self.typical()
            .checked_sub(best)
            .filter(|late| *late >= best)
            .unwrap_or(0)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Port {
    Quorum,
    InterBroker,
}

/// A call that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    port: Port,
    awake: MonoMillis,
    real: MonoMillis,
}

/// The calls to one port of one node.
#[derive(Debug, Default)]
struct Calls {
    sent: Option<MonoMillis>,
    is_waiting: bool,
    answered: MonoMillis,
    delays: Delays,
}

impl Calls {
    fn new(now: MonoMillis) -> Self {
        Self {
            answered: now,
            ..Self::default()
        }
    }
}

#[derive(Debug, Default)]
struct Link {
    quorum: Calls,
    /// Only while both nodes serve as brokers.
    probes: Option<(BrokerEpoch, Calls)>,
    called: MonoMillis,
    heard: MonoMillis,
    /// When the last silence between the quorum ports ended. The connections recover one by one, so
    /// none counts as broken for the time before.
    resumed: MonoMillis,
    /// The last report, its call, and when it arrived in real time.
    report: Option<(Report, Sent, MonoMillis)>,
    /// Another process that calls in this node's name, and since when.
    stranger: Option<(u128, MonoMillis)>,
    clone_seen: Option<MonoMillis>,
}

impl Link {
    fn round_trip(&self) -> Duration {
        Duration::from_millis(self.quorum.delays.best.unwrap_or(0))
    }

    fn silent_after(&self, interval: Duration) -> Duration {
        SILENT_AFTER.max(2 * interval + TICK) + 2 * self.round_trip()
    }

    /// A call or an answer has passed between the quorum ports.
    fn note_exchange(&mut self, now: MonoMillis, interval: Duration) {
        let last = self.called.max(self.quorum.answered);
        if now.since(last) >= self.silent_after(interval) {
            self.resumed = now;
        }
    }

    /// Whether a sign of life that is due after each `interval`, and came at `last`, is overdue.
    fn is_broken(&self, now: MonoMillis, last: MonoMillis, interval: Duration) -> bool {
        now.since(last.max(self.resumed)) >= interval + BROKEN_AFTER + 4 * self.round_trip()
    }

    fn sight(&self, now: MonoMillis, interval: Duration) -> Sight {
        let is_broken = |last, interval| self.is_broken(now, last, interval);
        let probes = self.probes.as_ref().map(|(_, calls)| calls);
        let late_probes = probes.map_or(0, |it| it.delays.lateness() / PROBE_DISCOUNT);
        Sight {
            is_silent: now.since(self.heard) >= self.silent_after(interval),
            is_mute: is_broken(self.called, interval),
            is_deaf: is_broken(self.quorum.answered, interval),
            is_closed: probes.is_some_and(|it| is_broken(it.answered, interval * PROBE_FACTOR)),
            late_ms: self.quorum.delays.lateness().max(late_probes),
        }
    }

    fn calls(&mut self, port: Port) -> Option<&mut Calls> {
        match port {
            Port::Quorum => Some(&mut self.quorum),
            Port::InterBroker => Some(&mut self.probes.as_mut()?.1),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Links {
    real: MonoMillis,
    awake: MonoMillis,
    all: BTreeMap<BrokerId, Link>,
    /// When any node last called.
    called: MonoMillis,
    flushes: Delays,
    /// The number and the milliseconds of all flushes, and when they last grew.
    flushed: (u64, u64, MonoMillis),
}

impl Links {
    pub(super) fn advance(&mut self, now: MonoMillis) {
        self.awake = self
            .awake
            .saturating_add(now.since(self.real).min(2 * TICK));
        self.real = now;
    }

    pub(super) fn awake(&self) -> MonoMillis {
        self.awake
    }

    fn interval(&self) -> Duration {
        TICK.max(INTERVAL_PER_NODE * u32::try_from(self.all.len()).unwrap_or(u32::MAX))
    }

    /// Sets the other members, each with its registration if its inter-broker port is to be probed.
    pub(super) fn follow(
        &mut self,
        members: impl Iterator<Item = (BrokerId, Option<BrokerEpoch>)>,
    ) {
        let mut before = std::mem::take(&mut self.all);
        let now = self.awake;
        for (id, epoch) in members {
            let new = || Link {
                quorum: Calls::new(now),
                called: now,
                heard: now,
                ..Link::default()
            };
            let mut link = before.remove(&id).unwrap_or_else(new);
            if link.probes.as_ref().map(|(epoch, _)| *epoch) != epoch {
                link.probes = epoch.map(|epoch| (epoch, Calls::new(now)));
            }
            self.all.insert(id, link);
        }
    }

    /// Begins a call if one is due.
    pub(super) fn begin(&mut self, id: BrokerId, port: Port) -> Option<Sent> {
        let interval = match port {
            Port::Quorum => self.interval(),
            Port::InterBroker => self.interval() * PROBE_FACTOR,
        };
        let calls = self.all.get_mut(&id)?.calls(port)?;
        if calls.is_waiting
            || calls
                .sent
                .is_some_and(|at| self.awake.since(at) + TICK / 2 < interval)
        {
            return None;
        }
        (calls.sent, calls.is_waiting) = (Some(self.awake), true);
        Some(Sent {
            port,
            awake: self.awake,
            real: self.real,
        })
    }

    pub(super) fn end(&mut self, id: BrokerId, sent: Sent, has_answered: bool) {
        let interval = self.interval();
        let Some(link) = self.all.get_mut(&id) else {
            return;
        };
        if has_answered && matches!(sent.port, Port::Quorum) {
            link.note_exchange(self.awake, interval);
        }
        let Some(calls) = link
            .calls(sent.port)
            .filter(|it| it.sent == Some(sent.awake))
        else {
            return;
        };
        calls.is_waiting = false;
        if has_answered {
            calls
                .delays
                .add(self.awake.as_millis() - sent.awake.as_millis());
            calls.answered = self.awake;
            link.heard = self.awake;
        }
    }

    /// Ends a call that the quorum port has answered. Returns whether that changes the input of a
    /// diagnosis.
    pub(super) fn note_answer(&mut self, id: BrokerId, sent: Sent, report: Option<Report>) -> bool {
        let before = self.evidence(id);
        self.end(id, sent, true);
        self.note_report(id, sent, report);
        self.evidence(id) != before
    }

    /// How this node sees another one, and what that one has recently observed.
    fn evidence(&self, id: BrokerId) -> Option<(Sight, Option<Observations>)> {
        let sight = self.all.get(&id)?.sight(self.awake, self.interval());
        let report = self.reports().find(|(other, _)| *other == id);
        Some((sight, report.and_then(|(_, it)| it.observations.clone())))
    }

    pub(super) fn note_report(&mut self, id: BrokerId, sent: Sent, report: Option<Report>) {
        let Some(link) = self.all.get_mut(&id) else {
            return;
        };
        let before = link.report.as_ref().map(|(it, ..)| it.process);
        if before != report.as_ref().map(|it| it.process) {
            // The node may have moved.
            (link.quorum.delays, link.stranger) = Default::default();
        }
        link.report = report.map(|it| (it, sent, self.real));
    }

    /// Notes a call, and returns whether it comes from a clone: another process has gone on
    /// answering for that node.
    pub(super) fn note_call(&mut self, id: BrokerId, process: u128) -> bool {
        self.called = self.awake;
        let interval = self.interval();
        let Some(link) = self.all.get_mut(&id) else {
            return false;
        };
        if let Some((_, sent, _)) = link
            .report
            .as_ref()
            .filter(|(it, ..)| it.process != process)
        {
            let known = link.stranger.filter(|(other, _)| *other == process);
            let (_, since) = *link.stranger.insert(known.unwrap_or((process, self.awake)));
            if sent.awake.since(since) >= SILENT_AFTER {
                link.clone_seen = Some(self.awake);
                return true;
            }
        }
        link.note_exchange(self.awake, interval);
        (link.called, link.heard) = (self.awake, self.awake);
        false
    }

    /// Takes the totals of the flushes that acknowledgements have waited for.
    pub(super) fn note_flushes(&mut self, count: u64, millis: u64) {
        let (count_before, millis_before, at) = self.flushed;
        if let Some(mean) = millis
            .saturating_sub(millis_before)
            .checked_div(count.saturating_sub(count_before))
        {
            self.flushes.add(mean);
            self.flushed = (count, millis, self.awake);
        } else if self.awake.since(at) > RECENT {
            self.flushes.latest.fill(0);
        }
    }

    pub(super) fn observations(&self) -> Observations {
        let now = self.awake;
        let interval = self.interval();
        let peers = self
            .all
            .iter()
            .map(|(id, link)| (id.get(), link.sight(now, interval)));
        Observations {
            peers: peers.collect_tree(),
            flush_ms: (self.flushes.best.is_some() && now.since(self.flushed.2) <= RECENT)
                .then(|| self.flushes.typical()),
            best_flush_ms: self.flushes.best.unwrap_or(0),
            ..Observations::default()
        }
    }

    /// The reports that are so recent that they still describe their nodes.
    pub(super) fn reports(&self) -> impl Iterator<Item = (BrokerId, &Report)> {
        self.all.iter().filter_map(|(id, link)| {
            let (report, _, arrived) = link.report.as_ref()?;
            (self.real.since(*arrived) < link.silent_after(self.interval()))
                .then_some((*id, report))
        })
    }

    /// A recent reading of another node's clock. One that was long on its way says too little.
    pub(super) fn reading(&self, id: BrokerId) -> Option<Reading> {
        let (report, sent, arrived) = self.all.get(&id)?.report.as_ref()?;
        (self.real.since(sent.real) < RECENT + self.interval()).then(|| Reading {
            time: WallMillis::from_millis(report.time_ms).saturating_add(self.real.since(*arrived)),
            is_steady: report.is_steady,
        })
    }

    /// Whether another node has gone on answering this one's calls, while no node's calls have
    /// arrived. `is_led` says that those of the quorum's leader do. A node that is cut off in both
    /// directions is not deaf.
    pub(super) fn is_deaf(&mut self, is_led: bool) -> bool {
        if is_led {
            self.called = self.awake;
        }
        let interval = self.interval();
        let mut links = self.all.values();
        links.any(|link| link.is_broken(link.quorum.answered, self.called, interval))
    }

    /// Whether most of the other nodes reach another process under this node's id.
    pub(super) fn is_clone(&self) -> bool {
        self.reports().filter(|(_, report)| report.is_clone).count() > self.all.len() / 2
    }

    pub(super) fn cloned_nodes(&self) -> impl Iterator<Item = BrokerId> {
        let is_recent = |at| self.awake.since(at) < CLONE_REPORTED_FOR;
        self.all
            .iter()
            .filter(move |(_, link)| link.clone_seen.is_some_and(is_recent))
            .map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_news_only_if_it_differs_from_the_last_or_follows_a_silence() {
        let id = BrokerId::from_wire(2).unwrap();
        let mut links = Links::default();
        links.follow([(id, None)].into_iter());
        let mut is_news = |ticks: u32, is_stale| {
            for _ in 0..ticks {
                links.advance(links.real.saturating_add(TICK));
            }
            links.note_call(id, 1);
            let sent = links.begin(id, Port::Quorum).unwrap();
            let report = Report {
                process: 1,
                observations: Some(Observations {
                    is_stale,
                    ..Observations::default()
                }),
                ..Report::default()
            };
            links.note_answer(id, sent, Some(report))
        };
        assert!(is_news(1, false));
        assert!(!is_news(1, false));
        assert!(is_news(1, true));
        assert!(!is_news(1, true));
        assert!(is_news(5, true));
        // The answer of an older release has no report, and still ends the silence.
        for _ in 0..5 {
            links.advance(links.real.saturating_add(TICK));
        }
        let sent = links.begin(id, Port::Quorum).unwrap();
        assert!(links.note_answer(id, sent, None));
    }
}
