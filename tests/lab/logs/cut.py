"""Logs that begin inside a batch or a transaction, or that have long stretches of aborted records."""

from lab.logs.stage import Stage
from lab.logs.topic import SEGMENT_BYTES, TENTH, Topic, pairs
from lab.proof import check, wait_for


def trimmed(stage: Stage) -> None:
    """The partitions begin inside a plain batch, a committed transaction and an aborted one."""
    topic = Topic(stage.brokers().start(), replicas=[[1]] * 3)
    batches = [pairs(range(first, first + 10)) for first in (0, 10, 20)]
    for batch in batches:
        topic.write(batch)
    topic.transact(batches, commits=True, partition=1)
    topic.transact(batches, commits=False, partition=2)
    topic.brokers.run("topic", "trim", topic.name, "--to-offset", 15, "--yes")
    for partition in topic.partitions:
        check(topic.start(partition) == 15, f"partition {partition} starts at {topic.start(partition)}")
        topic.forget(range(15), partition)
        topic.write(pairs(range(5)), partition)
    stage.read(topic)


def retention(stage: Stage) -> None:
    """Retention has deleted the first segment of a committed transaction, and of an aborted one."""
    topic = Topic(stage.brokers().start(), {"segment.bytes": SEGMENT_BYTES}, [[1]] * 2)
    for partition in topic.partitions:
        topic.transact(([one] for one in pairs(range(15), TENTH)), commits=partition == 0, partition=partition)
        topic.write(pairs(range(5)), partition)
    topic.alter(f"retention.bytes={4 * TENTH}")
    for partition in topic.partitions:
        wait_for("retention deletes the first segment", lambda: topic.start(partition) == 10)
        topic.forget(range(10), partition)
    stage.read(topic)


def long_aborts(stage: Stage) -> None:
    """Several responses in a row hold only aborted records, and the log ends with an aborted transaction."""
    topic = Topic(stage.brokers().start(), {"segment.bytes": SEGMENT_BYTES})
    topic.write(pairs(range(5)))
    topic.transact(([one] for one in pairs(range(35), TENTH)), commits=False)
    topic.transact([pairs(range(5))], commits=True)
    topic.transact([pairs(range(5))], commits=False)
    stage.read(topic)


KINDS = [trimmed, retention, long_aborts]
