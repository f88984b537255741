"""The lines that join the harness's report: problems, known faults of libraries, and what the run has met. Pure."""

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterator

from lab.stock import judge, library_faults
from lab.stock.draw import HICCUP, LEADER_ONLY, MOVES, QUIET, SHORT_EXPIRATION_S, WITHOUT_PRODUCER_IDS
from lab.stock.history import History, Producer, Record, Step

FAULTS = judge.UNPLANNED | {"stop", "cut-clients", "hang-syncs"}


def verdict(history: History) -> Iterator[str]:
    problems = defaultdict(list)
    known: Counter[str] = Counter()
    for violation in judge.violations(history):
        if explanation := library_faults.explanation(violation, history):
            known[f"{explanation}: {violation.rule}"] += 1
        else:
            subject = violation.client.library if violation.client else "topics"
            problems[f"{subject}: {violation.rule}"].append(violation.text)
    for kind, texts in problems.items():
        yield f"PROBLEM: {kind} ({len(texts)}): {'; '.join(texts[:3])}"
    for kind, count in known.items():
        yield f"known fault: {kind} ({count})"
    for library in history.plan.libraries:
        counts = coverage(history, library)
        yield f"{library}: " + ", ".join(f"{count} {event}" for event, count in counts.items())
        for event, count in counts.items():
            if count == 0:
                yield f"NOT MET: {library}: {event}"


def coverage(history: History, library: str) -> dict[str, int]:
    """How often each event happened that a conclusive run needs."""
    producers = [producer for producer in history.producers if producer.library == library]
    counts = {
        "producers": len(producers),
        "acknowledged records": sum(record.is_acknowledged for producer in producers for record in producer.records),
    }
    if history.plan.scenario == "follower-restart":
        # This fault need not delay any send. The run is about the time after it.
        calm = [producer for producer in producers if not library_faults.may_have_met_a_fault(producer, history)]
        counts["producers forgotten after the faults"] = sum(was_forgotten(producer) for producer in calm)
    else:
        counts["faults with overlapping sends"] = faults_with_overlapping_sends(history.steps, producers)
    if history.plan.scenario == HICCUP:
        records = [record for producer in producers if producer.settings == LEADER_ONLY for record in producer.records]
        periods = list(fault_periods(history.steps))
        counts["acks=1 records acknowledged while a disk hung"] = sum(
            record.is_acknowledged and any(begin <= judge.pending_until(record) <= end for begin, end in periods) for record in records)
    if history.plan.scenario == MOVES:
        counts["finished moves of old records"] = history.finished_moves
    if history.plan.has_orders:
        counts["members"] = sum(bool(member.events) for group in history.groups if group.library == library for member in group.members)
    if library in WITHOUT_PRODUCER_IDS:
        return counts
    if history.plan.has_transactions:
        counts["commits"] = sum(one.outcome == "committed" for producer in producers for one in producer.transactions)
    if history.plan.has_orders and history.plan.forgets_producers:
        counts["forgotten producers"] = sum(was_forgotten(producer) for producer in producers)
    return counts


def faults_with_overlapping_sends(steps: list[Step], producers: list[Producer]) -> int:
    pairs = [pair for producer in producers for pair in successive_records(producer)]
    overlaps = [(later.sent_at, judge.pending_until(earlier)) for earlier, later in pairs if later.sent_at < judge.pending_until(earlier)]
    return sum(any(since <= end and begin <= until for since, until in overlaps) for begin, end in fault_periods(steps))


def fault_periods(steps: list[Step]) -> Iterator[tuple[float, float]]:
    for index, step in enumerate(steps):
        if step.name in FAULTS:
            yield step.at, next(later.at for later in steps[index:] if later.name in ("mend", "whole", "finish"))


def successive_records(producer: Producer) -> Iterator[tuple[Record, Record]]:
    """Each record with the producer's next one for the same partition."""
    by_partition = defaultdict(list)
    for record in producer.records:
        by_partition[record.topic, record.partition].append(record)
    for records in by_partition.values():
        yield from itertools.pairwise(records)


def was_forgotten(producer: Producer) -> bool:
    silences = (later.sent_at - judge.pending_until(earlier) for earlier, later in successive_records(producer) if later.topic == QUIET)
    return producer.settings.idempotent and any(silence > SHORT_EXPIRATION_S + 1 for silence in silences)
