//! The node's [`Counters`] as metrics: traffic, the events of replication, repairs, the cleaner.

use std::time::Duration;

use super::catalog::Metric;
use super::page::Page;
use crate::telemetry::counters::Counters;
use crate::telemetry::holdings::{Holdings, Kind, Pool};
use crate::telemetry::traffic::Flow;

/// The metric of the node, that of a topic, and their counter.
#[rustfmt::skip]
const FLOWS: [(Metric, Metric, Flow); 7] = [
    (Metric::RecordsIn, Metric::TopicRecordsIn, |flows| &flows.records_in),
    (Metric::BytesIn, Metric::TopicBytesIn, |flows| &flows.bytes_in),
    (Metric::BytesOut, Metric::TopicBytesOut, |flows| &flows.bytes_out),
    (Metric::Produces, Metric::TopicProduces, |flows| &flows.produces),
    (Metric::FailedProduces, Metric::TopicFailedProduces, |flows| &flows.failed_produces),
    (Metric::Fetches, Metric::TopicFetches, |flows| &flows.fetches),
    (Metric::FailedFetches, Metric::TopicFailedFetches, |flows| &flows.failed_fetches),
];

pub(super) fn of_node(page: &mut Page, counters: &Counters) {
    let Counters {
        repairs,
        isr,
        elections,
        fences,
        truncations,
        cleaner,
        traffic,
        problems: _,
        awaited_flushes: _,
        awaited_flush_millis: _,
        holdings,
        steps,
    } = counters;
    of_holdings(page, holdings);
    for (thread, histogram) in steps.by_thread() {
        page.histogram(Metric::StepTime, &thread, &histogram);
    }

    let total = &traffic.total;
    for (metric, _, flow) in FLOWS {
        page.set(metric, flow(total).get());
    }
    page.set(Metric::ReplicationIn, total.replication_bytes_in.get());
    page.set(Metric::ReplicationOut, total.replication_bytes_out.get());

    page.set(Metric::IsrShrinks, isr.shrinks.get());
    page.set(Metric::IsrExpansions, isr.expansions.get());
    page.set(Metric::UncleanElections, elections.unclean.get());
    page.set(Metric::TruncatedRecords, truncations.offsets.get());
    for (metric, label, counter) in [
        (Metric::Elections, "clean", &elections.clean),
        (Metric::Elections, "from_elr", &elections.from_elr),
        (Metric::Elections, "unclean", &elections.unclean),
        (Metric::Elections, "leaderless", &elections.leaderless),
        (Metric::Fences, "session", &fences.session),
        (Metric::Fences, "probe", &fences.probe),
        (Metric::Fences, "asked", &fences.asked),
        (Metric::Fences, "stop", &fences.stop),
        (Metric::Fences, "restart", &fences.restart),
        (Metric::Truncations, "diverged", &truncations.diverged),
        (
            Metric::Truncations,
            "out_of_range",
            &truncations.out_of_range,
        ),
        (Metric::Truncations, "restarted", &truncations.restarted),
    ] {
        page.add(metric, &[&label], counter.get());
    }

    page.set(Metric::DamagedRanges, repairs.damaged_ranges.get());
    page.set(Metric::RepairedBytes, repairs.repaired_bytes.get());
    page.set(Metric::SkippedOffsets, repairs.skipped_offsets.get());

    page.set(Metric::CleanerRounds, cleaner.rounds());
    page.set(Metric::CleanerFailed, cleaner.failed_rounds());
    page.set(Metric::CleanerRead, cleaner.bytes_read());
    page.set(Metric::CleanerWritten, cleaner.bytes_written());
    page.set(Metric::CleanerDropped, cleaner.records_dropped());
    page.set(
        Metric::CleanerTime,
        Duration::from_millis(cleaner.last_round_ms()),
    );
    page.set(Metric::CleanerDirty, cleaner.max_dirty_percent());
    page.set(Metric::Uncleanable, cleaner.uncleanable());
}

fn of_holdings(page: &mut Page, holdings: &Holdings) {
    for kind in Kind::ALL {
        let total = holdings.total(kind);
        page.add(Metric::ClientState, &[&kind.label()], total.count);
        page.add(
            Metric::ClientStateRefusals,
            &[&kind.label()],
            holdings.refusals(kind),
        );
        if kind.pool() == Pool::Memory {
            page.add(Metric::ClientStateBytes, &[&kind.label()], total.bytes);
        }
    }
    page.set(Metric::ClientStateBytesMax, holdings.limit(Pool::Memory));
    page.set(
        Metric::ClientConnectionsMax,
        holdings.limit(Pool::Descriptors),
    );
}

pub(super) fn of_topics(page: &mut Page, counters: &Counters) {
    for traffic in counters.traffic.topics() {
        for (_, metric, flow) in FLOWS {
            page.add(metric, &[&traffic.topic], flow(&traffic.flows).get());
        }
    }
}
