"""A ledger of every record through many failovers. Records are known by their tags, because a failover reuses the offsets of lost ones."""

from collections import defaultdict
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, Literal

from lab.mirror.load import COMPACTED
from lab.mirror.shop import READS, Event, tag_of
from lab.mirror.site import Site
from lab.proof import check
from lab.transactions.traffic import read

#: A `due` record must be readable. A `doubtful` one has no answer yet, and the next audit makes it due or `unwritten`.
#: A record in any other state must not be readable.
State = Literal["due", "doubtful", "unwritten", "uncommitted", "lost", "deleted"]


@dataclass
class Entry:
    tag: str
    topic: str
    partition: int
    key: str
    value: str | None = field(repr=False)
    transaction: str = field(default="", compare=False)
    offset: int = -1
    state: State = field(default="doubtful", compare=False)
    is_audited: bool = field(default=False, compare=False, repr=False)

    @property
    def slot(self) -> tuple[str, int, str]:
        return self.topic, self.partition, self.key


def contents(site: Site, topic: str, isolation: str = "read_committed") -> list[Entry]:
    ends = {index: end for (_, index), end in site.ends([topic]).items()}
    return [Entry(tag_of(one), topic, one.partition(), one.key().decode(), one.value() and one.value().decode(), offset=one.offset())
            for one in read(site, topic, isolation, ends)]


def check_none(entries: list[Entry], problem: str) -> None:
    check(not entries, f"{len(entries)} records of {sorted({one.topic for one in entries})} {problem}, such as {entries[:3]}")


def is_named(entry: Entry, receipt: Any, kind: str) -> bool:
    """Whether a reversal's receipt has the record in a range of this kind, such as `set_aside`."""
    return any(one["partition"] == entry.partition and one["start"] <= entry.offset < one["end"]
               for topic in receipt["topics"] if topic["name"] == entry.topic for one in topic[kind])


class Accounts:
    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.transactions: dict[str, list[Entry]] = defaultdict(list)
        #: The tags that each group has received.
        self.received: dict[str, set[str]] = defaultdict(set)

    def book(self, event: Event) -> None:
        match event:
            case ["sent", tag, *details]:
                self.entries[tag] = entry = Entry(tag, *details)
                if entry.transaction:
                    entry.state = "uncommitted"
                    self.transactions[entry.transaction].append(entry)
            case ["stored", tag, offset]:
                self.entries[tag].offset = offset
                if not self.entries[tag].transaction:
                    self.entries[tag].state = "due"
            case ["committing" | "committed" as stage, transaction]:
                for entry in self.transactions[transaction]:
                    entry.state = "due" if stage == "committed" else "doubtful"
            case ["received", group, tag]:
                self.received[group].add(tag)

    def having(self, *states: State) -> list[Entry]:
        return [one for one in self.entries.values() if one.state in states]

    def delete(self, topic: str, before: float = float("inf")) -> None:
        for entry in self.having("due"):
            if entry.topic == topic and entry.offset < before:
                entry.state = "deleted"

    def audit(self, site: Site, topics: Iterable[str]) -> list[Entry]:
        """Reads a cluster that nobody writes to, and returns the acknowledged records that it lacks. These must never return."""
        with ThreadPoolExecutor() as pool:
            found = [one for log in pool.map(lambda topic: contents(site, topic), topics) for one in log]
        tags = {one.tag for one in found}
        check(len(tags) == len(found), f"{len(found) - len(tags)} records are stored twice")
        for one in found:
            entry = self.entries[one.tag]
            if entry.offset < 0:
                entry.offset = one.offset
            check(entry == one, f"{entry} has become {one}, or has another value")
        check_none([one for one in self.having("unwritten", "uncommitted", "lost", "deleted") if one.tag in tags], "must not be readable")
        latest = {one.slot: one.offset for one in found if one.topic in COMPACTED}
        lost = []
        for entry in self.having("due", "doubtful"):
            if entry.tag in tags or 0 <= entry.offset < latest.get(entry.slot, -1):
                entry.state, entry.is_audited = "due", True
            elif entry.state == "doubtful":
                entry.state = "unwritten"
            else:
                entry.state = "lost"
                lost.append(entry)
        check_none([one for one in lost if one.is_audited], "are gone although they had survived an earlier switch")
        # The old cluster may have compacted a lost value, so only the last one of each key can be accounted for.
        last = {one.slot: one for one in lost}
        return [one for one in lost if one.topic not in COMPACTED or last[one.slot] is one]

    def torn(self) -> dict[str, list[Entry]]:
        """The transactions of which only a part is readable, each with its other records."""
        return {name: rest for name, entries in self.transactions.items()
                if any(one.state == "due" and one.topic not in COMPACTED for one in entries)
                and (rest := [one for one in entries if one.state in ("lost", "unwritten") and one.topic not in COMPACTED])}

    def awaited(self, group: str) -> list[Entry]:
        return [one for one in self.having("due") if one.topic in READS[group] and one.tag not in self.received[group]]
