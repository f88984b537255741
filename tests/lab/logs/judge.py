"""Compares the events of one reader with the records of its topic. Pure."""

import base64
from collections.abc import Iterable, Mapping, Set
from typing import Any, NamedTuple

from lab.logs.topic import Pair, Place

#: The rules that a library also breaks against Apache Kafka. Each has a row in "Known faults of client libraries" in
#: docs/works-with.md. Before you add one, reproduce it against Kafka.
EXEMPTIONS = {("kafka-go", "uncommitted"): "kafka-go returns aborted records and markers with read_committed"}


class Finding(NamedTuple):
    library: str
    rule: str
    text: str

    @property
    def exemption(self) -> str | None:
        return EXEMPTIONS.get((self.library, self.rule))


def pair_of(event: Mapping[str, Any]) -> Pair:
    return base64.b64decode(event["k"] or ""), None if event["v"] is None else base64.b64decode(event["v"])


class Judge:
    def __init__(self, library: str) -> None:
        self.library = library
        self.received: set[Place] = set()
        self.last_offsets: dict[int, int] = {}
        #: The first finding of each rule.
        self.findings: dict[str, Finding] = {}

    @property
    def has_failed(self) -> bool:
        return any(not finding.exemption for finding in self.findings.values())

    def note(self, rule: str, text: str) -> None:
        self.findings.setdefault(rule, Finding(self.library, rule, text))

    def take(self, events: Iterable[Mapping[str, Any]], due: Mapping[Place, Pair], hidden: Set[Place]) -> None:
        for event in events:
            if event["e"] in ("error", "refused", "left"):
                self.note("error", event.get("error", "the consumer has stopped"))
            elif event["e"] == "record":
                self.take_record((event["p"], event["o"]), pair_of(event), due, hidden)

    def take_record(self, place: Place, record: Pair, due: Mapping[Place, Pair], hidden: Set[Place]) -> None:
        partition, offset = place
        where = f"offset {offset} of partition {partition}"
        if offset <= self.last_offsets.get(partition, -1):
            self.note("repeated", f"{where} follows offset {self.last_offsets[partition]}")
        elif place in hidden:
            self.note("uncommitted", f"{where} is an aborted record or a marker")
        elif place not in due:
            self.note("unexpected", f"{where} is not due")
        elif record != due[place]:
            self.note("changed", f"{where} is {record!r:.80} instead of {due[place]!r:.80}")
        self.last_offsets[partition] = offset
        self.received.add(place)
