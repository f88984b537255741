"""Logs that have lost a batch to a flipped bit."""

from lab.disks.contents import HEADER_BYTES, split
from lab.logs import compacted
from lab.logs.stage import Stage
from lab.logs.topic import Topic, pairs
from lab.proof import check, wait_for

RECORDS, DAMAGED = 50, 20


def damage(topic: Topic) -> None:
    """Fills partition 0, damages one batch of its leader, and lets that node find it."""
    topic.write_singly(pairs(range(RECORDS)))
    [segment] = topic.directory().glob("*.log")
    topic.brokers.stop()
    data = bytearray(segment.read_bytes())
    position = next(place.start for place, batch in split(bytes(data)) if DAMAGED in batch.offsets)
    data[position + HEADER_BYTES + 4] ^= 1
    segment.write_bytes(data)
    topic.brokers.start()
    topic.brokers.attempt("log", "verify", "--topic", topic.name, "--wait")


def skip(topic: Topic) -> None:
    topic.forget([DAMAGED])
    wait_for("the skip", lambda: topic.brokers.attempt("log", "repair", topic.name, "--skip-lost", "--yes").returncode == 0
             and topic.brokers.counter("ottla_skipped_offsets_total"), pause=0.3)
    compacted.check_empty(topic, [DAMAGED])


def at_hole(stage: Stage) -> None:
    """The readers wait at the hole while the other partition goes on, until an operator skips it."""
    topic = Topic(stage.brokers().start(), replicas=[[1]] * 2)
    damage(topic)
    topic.write(pairs(range(10)), partition=1)
    unreachable = topic.forget(range(DAMAGED, RECORDS))
    with stage.reading(topic) as readers:
        readers.catch_up()
        readers.rest()
        topic.write(pairs(range(10)), partition=1)
        readers.catch_up()
        topic.due |= unreachable
        skip(topic)


def skipped(stage: Stage) -> None:
    topic = Topic(stage.brokers().start())
    damage(topic)
    skip(topic)
    stage.read(topic)


def repaired(stage: Stage) -> None:
    brokers = stage.brokers(count=3).start()
    topic = Topic(brokers, replicas=[[1, 2, 3]])
    damage(topic)
    wait_for("the repair", lambda: brokers.counter("ottla_repaired_bytes_total"), pause=0.3)
    wait_for("the repaired replica leads", lambda: brokers.attempt("partition", "elect", "--preferred") and topic.leader() == 1, pause=0.3)
    check(all(batch.is_valid for batch in topic.batches()), "the leader still has the damaged batch")
    stage.read(topic)


KINDS = [at_hole, skipped, repaired]
