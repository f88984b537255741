"""Compares a mirror's topics with those of its source, and with what producers were told."""

import itertools
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.mirror.load import COMPACTED, Ledger, Records
from lab.mirror.site import EARLIEST, Batch, Partition, Site, split_batches
from lab.proof import Failed, check, wait_for
from lab.transactions.traffic import read


def stored(data: Path, partition: Partition, pattern: str = "*.log") -> list[Batch]:
    """The batches in the files of one replica."""
    topic, index = partition
    paths = sorted((data / f"{topic}-{index}").glob(pattern))
    # A segment ends where the next one begins. After a truncation, its file keeps the removed bytes while a reader may hold them.
    ends = {path: int(following.stem) for path, following in itertools.pairwise(paths) if following.suffix == ".log"}
    return [batch for path in paths for batch in split_batches(path.read_bytes()) if path not in ends or batch.start < ends[path]]


def check_same_batches(what: str, wanted: list[Batch], found: list[Batch]) -> None:
    for one, other in itertools.zip_longest(wanted, found):
        if one != other:
            raise Failed(f"{what} has {str(other)[:300]} instead of {str(one)[:300]}")


def check_batches(source: Site, target: Site, topics: Iterable[str]) -> int:
    """All logs have the same ends. Unless they are compacted, each replica has the source's bytes. Returns the number of batches."""
    count = 0
    for topic in topics:
        ends = source.ends([topic])
        check(ends and target.ends([topic]) == ends, f"the ends are {target.ends([topic])} instead of {ends}")
        for partition in () if topic in COMPACTED else ends:
            start, wanted = source.offset(partition, EARLIEST), source.batches(partition)
            check(target.offset(partition, EARLIEST) == start, f"{partition} starts at {target.offset(partition, EARLIEST)} instead of {start}")
            check_same_batches(str(partition), wanted, target.batches(partition))
            for node in target.nodes:
                check_same_batches(f"{partition} on node {node.number}", wanted, [one for one in stored(node.data, partition) if one.end > start])
            count += len(wanted)
    return count


def records(site: Site, topic: str) -> Records:
    """What librdkafka reads with read_committed. It must reach the high watermarks, so a transaction that stays open is a failure."""
    ends = {index: end for (_, index), end in site.ends([topic]).items()}
    return {(one.partition(), one.offset()): (one.key(), one.value()) for one in read(site, topic, "read_committed", ends)}


def latest(log: Records) -> Records:
    """The last record of each key in each partition, tombstones included."""
    places = {(place[0], log[place][0]): place for place in sorted(log)}
    return {place: log[place] for place in places.values()}


def check_committed(site: Site, ledger: Ledger) -> None:
    """With read_committed, a consumer gets the committed records at their offsets, and no others. Only compaction may have removed any."""
    with ThreadPoolExecutor() as pool:
        logs = pool.map(lambda topic: records(site, topic), ledger.committed)
    for (topic, written), found in zip(ledger.committed.items(), logs):
        starts = {index: site.offset((topic, index), EARLIEST) for index in site.partitions(topic)}
        due = latest(written) if topic in COMPACTED else {place: one for place, one in written.items() if place[1] >= starts[place[0]]}
        missing, extra = sorted(due.keys() - found.keys()), sorted(place for place, one in found.items() if written.get(place) != one)
        check(not missing and not extra,
              f"{topic} at {site.bootstrap} lacks {len(missing)} records ({missing[:5]}) and has {len(extra)} wrong ones ({extra[:5]})")


def wait_for_gaps(site: Site) -> None:
    """Waits until the cleaner has removed whole batches from the middle of every compacted partition."""
    for partition in site.ends(COMPACTED):
        wait_for(f"a gap in {partition}", lambda: any(one.end < after.start for one, after in itertools.pairwise(site.batches(partition))), pause=0.5)


def check_new_series(site: Site, ends: dict[Partition, int]) -> None:
    """The batches from `ends` on have higher leader epochs and producer ids than all before."""
    for partition, end in ends.items():
        batches = site.batches(partition)
        for name in ("leader_epoch", "producer"):
            old, new = ({getattr(one, name) for one in batches if (one.start >= end) == is_new} for is_new in (False, True))
            check(old and new and max(old) < min(new), f"{partition}: {name} was {old} before the promotion, and is {new} after it")
