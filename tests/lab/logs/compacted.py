"""Compacted logs that have aged, each with another source of batches without records."""

from collections.abc import Sequence

from lab.logs.brokers import Brokers
from lab.logs.stage import Stage
from lab.logs.topic import SEGMENT_BYTES, TENTH, Topic, pairs
from lab.mirror.steps import wait_for_none
from lab.proof import check, wait_for

COMPACT = {"cleanup.policy": "compact", "segment.bytes": SEGMENT_BYTES, "min.cleanable.dirty.ratio": 0.001}


def compact(topic: Topic, keeps_last_record: bool = True) -> None:
    """Lets the cleaner remove all old values and expired tombstones, and leaves the log in that state."""
    latest = {key: offset for (_, offset), (key, _) in topic.due.items()}
    kept = {offset for offset in latest.values() if topic.due[0, offset][1] is not None}
    if keeps_last_record:
        kept.add(max(latest.values()))
    topic.forget(set(range(topic.end())) - kept)
    topic.alter("segment.ms=200", "delete.retention.ms=200")
    wait_for_none("the cleaner removes these offsets", lambda: {one.offset for batch in topic.batches() for one in batch.records} - kept)
    topic.alter("segment.ms", "delete.retention.ms")


def check_empty(topic: Topic, offsets: Sequence[int]) -> None:
    check(set(offsets) <= set(topic.empty_offsets()), f"the empty batches are at {topic.empty_offsets()}, but should be at {offsets}")


def with_emptied_segment_ends(brokers: Brokers) -> Topic:
    """The records at the offsets 9 and 19 were the last ones of their segments, and are gone. The segments are too large to merge."""
    topic = Topic(brokers, COMPACT)
    topic.write_singly(pairs([*range(21), 9, 19, *range(21, 30)], TENTH))
    compact(topic)
    return topic


def with_many_producers(brokers: Brokers, producers: int = 30, replicas: Sequence[int] = (1,)) -> Topic:
    """The cleaner keeps the last batch of each idempotent producer. Runs of such empty batches alternate with records."""
    topic = Topic(brokers, COMPACT, [list(replicas)])
    overwritten = [number for number in range(producers) if number % 5 in (0, 1, 3)]
    for record in pairs([*range(producers), *overwritten]):
        topic.write([record], is_idempotent=True)
    compact(topic)
    check_empty(topic, overwritten)
    return topic


def with_emptied_end(brokers: Brokers) -> Topic:
    """With a limit on the delay of compaction, the last tombstone expires like any other. The log then ends with an empty batch."""
    topic = Topic(brokers, {**COMPACT, "max.compaction.lag.ms": 86_400_000})
    topic.write_singly([*pairs(range(10)), (b"3", None)])
    compact(topic, keeps_last_record=False)
    check_empty(topic, [10])
    return topic


def rolls(stage: Stage) -> None:
    topic = with_emptied_segment_ends(stage.brokers().start())
    check_empty(topic, [9, 19])
    stage.read(topic)


def epochs(stage: Stage) -> None:
    """The cleaner keeps the first batch of each leader epoch, so restarts and changes of leader leave empty batches side by side."""
    brokers = stage.brokers(count=3).start()
    topic = Topic(brokers, COMPACT, [[1, 2, 3]])
    topic.write(pairs(["state"]))
    for _ in range(2):
        leader = topic.leader()
        brokers.nodes[leader - 1].stop()
        wait_for("another leader", lambda: topic.leader() != leader)
        brokers.start()
        topic.write(pairs(["state"]))
    topic.write(pairs(range(10)))
    brokers.restart()
    topic.write_singly(pairs(["state", *range(5, 15), "state"]))
    compact(topic)
    check_empty(topic, [0, 1, 2])
    stage.read(topic)


def last_tombstone(stage: Stage) -> None:
    """An idle log ends with a tombstone. It has expired, since the other tombstone of its batch is gone, but it must stay."""
    topic = Topic(stage.brokers().start(), COMPACT)
    topic.write_singly(pairs(range(10)))
    topic.write([(b"3", None), (b"7", None)])
    compact(topic)
    stage.read(topic)


def emptied_end(stage: Stage) -> None:
    topic = with_emptied_end(stage.brokers().start())
    topic.write(pairs(["later"]))
    check_empty(topic, [10])
    stage.read(topic)


def producers(stage: Stage) -> None:
    stage.read(with_many_producers(stage.brokers().start(), producers=100))


KINDS = [rolls, epochs, last_tombstone, emptied_end, producers]
