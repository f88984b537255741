"""Compares what the applications were told with what the topics hold. Pure. tests/README.md lists the rules."""

import base64
import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from lab import ownership
from lab.stock.draw import BUSY, SHORT_EXPIRATION_S
from lab.stock.history import Group, History, Producer, Record, Step, Stored

#: The steps that can kill a leader, take its disk, or separate it from its followers or the controller. Syncs that hang do neither.
UNPLANNED = {"kill", "cut-power", "pause", "cut", "lose-packets", "delay-packets", "fail-syncs", "fill-disk", "hang-at-file",
             "leave-out-disk", "unmount-disk"}
#: A record that was acknowledged with `acks=1` this long before a fault must have reached the followers.
REPLICATED_WITHIN_S = 2


@dataclass(frozen=True)
class Violation:
    rule: str
    text: str
    client: Producer | Group | None = None
    record: Record | None = None
    overtaken_by: Record | None = None


def violations(history: History) -> list[Violation]:
    judge = Judge(history)
    found = list(judge.topics())
    for producer in history.producers:
        found += judge.producer(producer)
    for group in history.groups:
        found += judge.group(group)
    return found


def outages(steps: list[Step]) -> Iterator[tuple[float, float]]:
    """The periods in which `acks=1` may lose records. Each lasts until all replicas are known to be in sync again."""
    for index, step in enumerate(steps):
        stops_several_nodes = step.name == "stop" and len(step.value.split()) > 1
        if step.name in UNPLANNED or stops_several_nodes:
            recoveries = (later.at for later in steps[index:] if later.name in ("whole", "finish"))
            yield step.at - REPLICATED_WITHIN_S, next(recoveries)


def pending_until(record: Record) -> float:
    return math.inf if record.answered_at is None else record.answered_at


def named(record: Record) -> str:
    return f"{record.value} in {record.topic}-{record.partition}"


class Judge:
    def __init__(self, history: History) -> None:
        self.history = history
        self.outages = list(outages(history.steps))
        self.copies: dict[str, list[Stored]] = defaultdict(list)
        for stored in history.stored:
            self.copies[stored.value].append(stored)

    def offsets(self, record: Record) -> list[int]:
        return [copy.offset for copy in self.copies[record.value]]

    def topics(self) -> Iterator[Violation]:
        sent = {(one.topic, one.partition, one.value) for producer in self.history.producers for one in producer.records}
        for stored in self.history.stored:
            if (stored.topic, stored.partition, stored.value) not in sent:
                yield Violation("phantom", f"nobody sent {stored}")
        for topic, partition in self.history.unreadable:
            yield Violation("unreadable", f"read_committed does not reach the end of {topic}-{partition}")

    def producer(self, producer: Producer) -> Iterator[Violation]:
        if producer.is_stuck:
            yield Violation("stuck", f"{producer.name} did not resume; its last errors are {producer.errors[-2:]}", producer)
        if producer.settings.transactional_id is None:
            yield from self.acknowledgements(producer)
        else:
            yield from self.transactions(producer)
        if producer.settings.idempotent:
            yield from self.duplicates(producer)
            yield from self.order(producer)

    def acknowledgements(self, producer: Producer) -> Iterator[Violation]:
        for record in producer.records:
            if not record.is_acknowledged or (producer.settings.acks == "1" and self.met_an_outage(record)):
                continue
            offsets = self.offsets(record)
            if not offsets:
                yield Violation("lost", f"{named(record)} was acknowledged with acks={producer.settings.acks}", producer, record)
            elif record.offset is not None and record.offset not in offsets:
                yield Violation("misplaced", f"{named(record)} was acknowledged at {record.offset}, but is at {offsets}", producer, record)

    def met_an_outage(self, record: Record) -> bool:
        return any(record.sent_at <= end and begin <= pending_until(record) for begin, end in self.outages)

    def duplicates(self, producer: Producer) -> Iterator[Violation]:
        for record in producer.records:
            offsets = self.offsets(record)
            if len(offsets) > 1 and not self.outlived_its_producer_id(record):
                yield Violation("duplicate", f"{named(record)} is at {offsets}", producer, record)

    def outlived_its_producer_id(self, record: Record) -> bool:
        """A partition cannot recognise a retry after `producer.id.expiration.ms`."""
        return self.history.plan.forgets_producers and pending_until(record) - record.sent_at >= SHORT_EXPIRATION_S

    def order(self, producer: Producer) -> Iterator[Violation]:
        previous: dict[tuple[str, int], Record] = {}
        for record in producer.records:
            if not record.is_acknowledged or not self.offsets(record):
                continue
            earlier = previous.get((record.topic, record.partition))
            if earlier is not None and self.offsets(record)[0] < self.offsets(earlier)[0]:
                yield Violation("reordered", f"{named(earlier)} is behind {record.value}, which was sent later", producer, earlier, record)
            previous[record.topic, record.partition] = record

    def transactions(self, producer: Producer) -> Iterator[Violation]:
        for transaction in producer.transactions:
            visible = [record for record in transaction.records if self.offsets(record)]
            missing = [record for record in transaction.records if not self.offsets(record)]
            if visible and transaction.outcome == "never committed":
                yield Violation("aborted-read", f"{named(visible[0])} is visible, but was never committed", producer, visible[0])
            elif visible and missing:
                yield Violation("torn-transaction", f"{named(visible[0])} is visible without {named(missing[0])}", producer, missing[0])
            elif missing and transaction.outcome == "committed":
                yield Violation("lost-transaction", f"{named(missing[0])} was committed, but is not visible", producer, missing[0])

    def group(self, group: Group) -> Iterator[Violation]:
        due = {(one.partition, one.offset): base64.b64encode(one.value.encode()).decode() for one in self.history.stored if one.topic == BUSY}
        for text in ownership.violations(group.members, due, group.observed, group.protocol):
            yield Violation("ownership", text, group)
        for text in group.failures:
            yield Violation("member-failed", text, group)
