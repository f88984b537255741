//! Applies the verdicts about this node's clock, reports them, and stores what the next run has to
//! know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::findings::FindingsFile;
use ottla_runtime::task;
use ottla_storage::time::WallMillis;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::calendar::{Reading, Verdict, WAIT};
use super::{Checkups, Reporter, live_nodes};
use crate::metadata::BrokerId;
use crate::metadata::feature::Feature;
use crate::telemetry::clock::{self, Jumps};
use crate::telemetry::problems::{Code, Problem};

const FILE: &str = "clock.json";
const KEY: &str = "clock";
const STORE_EVERY: Duration = Duration::from_mins(10);
/// A confirmation holds for this long, so a jump between two verdicts can delete nothing more than
/// this much too early.
const CONFIRMED_FOR: Duration = Duration::from_secs(5);
/// A start and a failover leave a node without a comparison for a shorter time.
const UNCOMPARED_GRACE: Duration = Duration::from_secs(30);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Stored {
    confirmed_ms: i64,
    jumps: Jumps,
}

pub(super) async fn run(checkups: Arc<Checkups>) {
    let broker = &checkups.broker;
    let mut file = FindingsFile::<Stored>::load(broker, FILE).await;
    if let Some(Stored {
        confirmed_ms,
        jumps,
    }) = file.saved.get(KEY).cloned()
    {
        checkups
            .calendar()
            .resume(clock::mono(), WallMillis::from_millis(confirmed_ms), jumps);
    }
    // A slow disk must not delay a verdict.
    let (to_store, mut due) = watch::channel(file.saved.get(KEY).cloned().unwrap_or_default());
    task::spawn(async move {
        while due.changed().await.is_ok() {
            let stored = due.borrow_and_update().clone();
            file.save(BTreeMap::from([(KEY.to_owned(), stored)])).await;
        }
    });
    let mut reporter = Reporter::new(broker);
    let mut compared_at = clock::mono();
    loop {
        let others = readings(&checkups);
        let now = clock::mono();
        let system = clock::system();
        let (verdict, origin, expiry, jumps) = {
            let mut calendar = checkups.calendar();
            (
                calendar.judge(now, system, &others),
                calendar.origin(),
                calendar.expiry(now, system),
                calendar.jumps.clone(),
            )
        };
        broker.clock_jumps.send_replace(jumps.clone());
        clock::believe(origin, matches!(verdict, Verdict::Overruled(_)));
        let latest = others.iter().flatten().map(|it| it.time).max();
        clock::dispute(
            latest
                .filter(|_| verdict == Verdict::Disputed)
                .unwrap_or(WallMillis::ZERO),
        );
        if let Some(expiry) = expiry {
            clock::confirm(expiry.saturating_add(CONFIRMED_FOR));
        }
        let confirmed_ms = system.as_millis();
        let last = to_store.borrow().clone();
        let is_due = last.jumps != jumps
            || Duration::from_millis(confirmed_ms.abs_diff(last.confirmed_ms)) >= STORE_EVERY;
        if is_due
            && verdict == Verdict::Confirmed
            && broker.metadata.load().supports(Feature::Checkups)
        {
            to_store.send_replace(Stored {
                confirmed_ms,
                jumps,
            });
        }
        if verdict != Verdict::Uncompared {
            compared_at = now;
        }
        let is_early = verdict == Verdict::Uncompared && now.since(compared_at) < UNCOMPARED_GRACE;
        reporter.replace(Vec::from_iter(
            problem(broker.id, verdict, system).filter(|_| !is_early),
        ));
        checkups.clocks_compared.notified().await;
    }
}

/// The clocks of the nodes with which this one has to compare its own.
fn readings(checkups: &Checkups) -> Vec<Option<Reading>> {
    let metrics = checkups.raft.metrics();
    let image = checkups.broker.metadata.image();
    let others = live_nodes(&metrics, &image)
        .into_iter()
        .filter(|id| *id != checkups.broker.id);
    // An older release never tells its time.
    let may_be_older = |id| {
        image.needs_upgrade_for(Feature::Checkups)
            && image
                .brokers()
                .find(id)
                .is_none_or(|it| !Feature::Checkups.exists_at(it.feature.max))
    };
    let links = checkups.links();
    let others = others.filter(|id| links.reading(*id).is_some() || !may_be_older(*id));
    let mut readings: Vec<_> = others.map(|id| links.reading(id)).collect();
    if metrics.voters.is_empty() && checkups.broker.config.is_clustered() {
        // This node is joining, and does not know the others yet.
        readings.push(None);
    }
    readings
}

fn problem(node: BrokerId, verdict: Verdict, system: WallMillis) -> Option<Problem> {
    let minutes = WAIT.as_secs() / 60;
    let (code, state) = match verdict {
        Verdict::Confirmed => return None,
        Verdict::Uncompared => (
            Code::ClockUnconfirmed,
            "cannot be compared with another node's, so the node deletes by the last time that was confirmed, counted forward"
                .to_owned(),
        ),
        Verdict::Returned(_) => (
            Code::ClockUnconfirmed,
            format!(
                "is more than an hour past the node's last run, so whatever has expired since then is kept for {minutes} more minutes"
            ),
        ),
        Verdict::Jumped(before) => (
            Code::ClockWrong,
            format!(
                "has jumped and is {} its earlier time, so the node deletes by the earlier of the two for at least {minutes} minutes",
                distance(system, before)
            ),
        ),
        Verdict::Disputed => (
            Code::ClockWrong,
            "disagrees with another node's, so the node deletes only what has expired by both".to_owned(),
        ),
        Verdict::Overruled(time) => (
            Code::ClockWrong,
            format!(
                "is {} the other nodes, so the node uses their time, and deletes only what has expired by both",
                distance(system, time)
            ),
        ),
    };
    let problem = Problem::new(code, format!("the clock of node {node} {state}"));
    if matches!(verdict, Verdict::Jumped(_)) {
        return Some(problem.with_cure(
            "if the new time is right, as after the machine has slept, do nothing: the node will accept it. \
             Otherwise correct the node's clock, for example with NTP",
        ));
    }
    Some(problem)
}

fn distance(time: WallMillis, from: WallMillis) -> String {
    let seconds = time
        .as_millis()
        .abs_diff(from.as_millis())
        .saturating_add(500)
        / 1000;
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| seconds >= 2 * size)
        .unwrap_or((1, "seconds"));
    format!(
        "{} {unit} {}",
        (seconds + size / 2) / size,
        if time > from { "ahead of" } else { "behind" }
    )
}
