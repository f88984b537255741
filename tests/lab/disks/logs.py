"""What one partition must hold, and the checks of a node's answers and files against that."""

import random
import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path

from lab.disks.client import Client, NotYet, Partition, Wrong
from lab.disks.contents import TRANSACTIONAL, Batch, Record, decode, stored

PLAIN, COMPACTED, TRANSACTIONS, OFFSETS = TOPICS = ("plain", "compacted", "transactions", "__consumer_offsets")
#: The key of a marker that aborts a transaction.
ABORT = bytes(4)
EARLIEST, LATEST = -2, -1


@dataclass
class Log:
    partition: Partition
    #: The records that were written, including markers and records that compaction may have removed.
    records: dict[int, Record] = field(default_factory=dict)
    epochs: dict[int, int] = field(default_factory=dict)
    markers: set[int] = field(default_factory=set)
    aborted: set[int] = field(default_factory=set)
    #: For each record of a transaction, the offset of the marker that ends it.
    marker_of: dict[int, int] = field(default_factory=dict)
    #: The records that compaction may remove, because their key has a later record.
    superseded: set[int] = field(default_factory=set)
    end: int = 0
    #: The base offsets of the stored batches.
    bases: list[int] = field(default_factory=list)
    #: The idempotent producer's last batch and its offset, and the batch that it writes next.
    last_batch: tuple[bytes, int] = (b"", 0)
    next_batch: bytes = b""
    #: For a partition of `__consumer_offsets`: the group that it coordinates, and the offsets that the group has committed.
    group: str = ""
    commits: dict[int, int] = field(default_factory=dict)
    #: The offsets that the node has named as lost, and whether an operator has skipped them.
    lost: set[int] = field(default_factory=set)
    is_skipped: bool = False

    def copy(self) -> "Log":
        return replace(self, records=dict(self.records), commits=dict(self.commits), lost=set())

    def note(self, batch: bytes, base: int) -> None:
        """Notes an acknowledged batch."""
        for record in decode(batch).records:
            self.records[base + record.offset] = replace(record, offset=base + record.offset)
        self.end = max(self.end, base + len(decode(batch).records))

    def due(self, offsets: range) -> list[int]:
        """The offsets in a range whose records a node has to deliver."""
        return [at for at in self.records if at in offsets and at not in self.superseded and not (self.is_skipped and at in self.lost)]

    def mismatch(self, batch: Batch) -> str | None:
        if not batch.is_valid:
            return f"the batch at offset {batch.offsets.start} has a wrong CRC or magic byte"
        for record in batch.records:
            # The coordinator writes the records of a commit, so the sweep knows only those that it found in the intact files.
            if self.group and record.offset >= self.end:
                continue
            # A skip writes abort markers at lost offsets, because consumers need one to see where an aborted transaction ends.
            if self.is_skipped and record.offset in self.lost and batch.is_marker and record.key == ABORT:
                continue
            if record != self.records.get(record.offset):
                return f"offset {record.offset} holds {record}, but {self.records.get(record.offset)} was written"
            if batch.epoch != self.epochs.get(record.offset, batch.epoch):
                return f"offset {record.offset} has leader epoch {batch.epoch} instead of {self.epochs[record.offset]}"
        return None

    def read(self, client: Client, offsets: range, is_committed: bool, bytes_max: int = 1 << 20) -> None:
        """Consumes a range of offsets as Kafka's Java client does, and compares each record that an application would get."""
        position = offsets.start
        while position < offsets.stop:
            fetched, start = client.fetch(self.partition, position, is_committed, bytes_max), position
            waiting, aborting, delivered = sorted(fetched.aborted, key=lambda pair: pair[1]), set(), set()
            for batch in fetched.batches:
                if problem := self.mismatch(batch):
                    raise Wrong(f"Fetch at offset {start}: {problem}")
                while waiting and waiting[0][1] < batch.offsets.stop:
                    aborting.add(waiting.pop(0)[0])
                if batch.is_marker and batch.records and batch.records[0].key == ABORT:
                    aborting.discard(batch.producer)
                if batch.is_marker or not (batch.attributes & TRANSACTIONAL and batch.producer in aborting):
                    delivered |= {record.offset for record in batch.records}
                position = max(position, batch.offsets.stop)
            hidden = self.aborted if is_committed else set()
            request = f"Fetch at offset {start} with {'read_committed' if is_committed else 'read_uncommitted'}"
            if position > max(self.end, fetched.high_watermark):
                raise Wrong(f"{request} moves the consumer to offset {position}, but the log ends at {self.end}")
            if leaked := (delivered & hidden) - {batch.offsets.start for batch in fetched.batches if batch.is_marker}:
                raise Wrong(f"{request} delivers the aborted records {sorted(leaked)}")
            # A skip may abort a transaction whose marker is lost, but no other one.
            undecided = {at for at, marker in self.marker_of.items() if is_committed and self.is_skipped and marker in self.lost}
            if missing := set(self.due(range(start, position))) - delivered - hidden - undecided:
                raise Wrong(f"{request} passes over the records {sorted(missing)}")
            if position == start:
                # The node does not send empty batches. If only those lie before a hole, the consumer already waits here.
                if offsets.stop in self.lost and not self.is_skipped and not self.due(range(position, offsets.stop)):
                    return
                raise NotYet(f"{request} returns nothing; the high watermark is {fetched.high_watermark} and the log ends at {self.end}")

    def check_time(self, client: Client, offset: int) -> None:
        """Looks up the timestamp of one record. A superseded record is a right answer for as long as it may exist."""
        timestamp = self.records[offset].timestamp
        later = [at for at in sorted(self.records) if self.records[at].timestamp >= timestamp]
        first = next((at for at in later if self.due(range(at, at + 1))), -1)
        found = client.offset_at(self.partition, timestamp)
        if found != first and not (found in later and (found < first or first < 0) and found in self.superseded):
            raise Wrong(f"ListOffsets for the timestamp of offset {offset} returns {found} instead of {first}")

    def check_bounds(self, client: Client) -> None:
        if (start := client.offset_at(self.partition, EARLIEST)) != 0:
            raise Wrong(f"the log starts at offset {start} instead of 0")
        if (end := client.offset_at(self.partition, LATEST)) != self.end:
            raise Wrong(f"the log ends at offset {end} instead of {self.end}")

    def check_epochs(self, client: Client) -> None:
        for epoch in sorted(set(self.epochs.values()))[:-1]:
            end = min(offset for offset, other in self.epochs.items() if other > epoch)
            if (found := client.end_of_epoch(self.partition, epoch)) != end:
                raise Wrong(f"OffsetForLeaderEpoch ends epoch {epoch} at offset {found} instead of {end}")

    def check_commits(self, client: Client) -> None:
        found = client.committed(self.partition, self.group)
        for number in {*self.commits, *found}:
            allowed = [self.commits.get(number)]
            # After a skip, the latest commit that is not lost counts. The coordinator may also still remember a lost one.
            history = [record for _, record in sorted(self.records.items()) if record.key.endswith(struct.pack(">i", number))]
            while self.is_skipped and history and (history[-1].offset in self.lost or history[-1].offset in self.superseded):
                history.pop()
                allowed.append(struct.unpack_from(">q", history[-1].value or b"", 2)[0] if history else None)
            if found.get(number) not in allowed:
                raise Wrong(f"OffsetFetch returns {found.get(number)} for partition {number}, but {allowed[0]} was committed")

    def questions(self, client: Client, chance: random.Random) -> list[Callable[[], None]]:
        """Every check of the answers. The order is random, because the first request that meets the damage decides what detects it."""
        def reading(offsets: range, is_committed: bool, bytes_max: int = 1 << 20) -> Callable[[], None]:
            return lambda: self.read(client, offsets, is_committed, bytes_max)

        def lookup(offset: int) -> Callable[[], None]:
            return lambda: self.check_time(client, offset)

        questions = [reading(range(self.end), False), reading(range(self.end), True)]
        if self.group:
            questions.append(lambda: self.check_commits(client))
        else:
            questions += [reading(range(base, base + 1), True, 1) for base in self.bases]
            questions += [lookup(base) for base in self.bases if base not in self.markers]
            questions.append(lambda: self.check_bounds(client))
        # Compaction and losses can remove the first batch of an epoch, after which a node may place the epoch's start later.
        if not self.superseded and not self.lost:
            questions.append(lambda: self.check_epochs(client))
        chance.shuffle(questions)
        return questions

    def repeat_last_write(self, client: Client) -> None:
        """A repeated batch is recognised only if the producer's state has survived."""
        if not self.group:
            batch, base = self.last_batch
            if (found := client.produce({self.partition: batch})[self.partition]) != base:
                raise Wrong(f"a repeat of the batch at offset {base} is stored again, at offset {found}")

    def write(self, client: Client) -> None:
        if self.group:
            client.commit(self.partition, self.group, PLAIN, {0: 1})
            self.commits[0] = 1
            return
        base = self.end
        self.append(client, self.next_batch)
        self.last_batch = self.next_batch, base

    def append(self, client: Client, batch: bytes) -> None:
        if (base := client.produce({self.partition: batch})[self.partition]) != self.end:
            raise Wrong(f"a new batch is stored at offset {base}, but the log ended at {self.end}")
        self.note(batch, base)

    def check_files(self, data: Path) -> None:
        try:
            batches = stored(data / str(self.partition))
        except FileNotFoundError as error:
            raise NotYet(f"the files are changing: {error}") from None
        if problem := next(filter(None, map(self.mismatch, batches)), None):
            raise NotYet(f"in the files of {data.name}, {problem}")
        if missing := set(self.due(range(self.end))) - {record.offset for batch in batches for record in batch.records}:
            raise NotYet(f"the files of {data.name} lack the offsets {spans(missing)}")


def runs(offsets: Iterable[int]) -> list[range]:
    """Joins consecutive offsets into ranges."""
    found: list[range] = []
    for offset in sorted(offsets):
        start = found.pop().start if found and found[-1].stop == offset else offset
        found.append(range(start, offset + 1))
    return found


def spans(offsets: Iterable[int]) -> str:
    return ", ".join(f"{run.start}-{run[-1]}" for run in runs(offsets)) or "none"
