"""Logs that come back from a backup or after their deletion."""

from contextlib import closing

from lab import calls, wire
from lab.binaries import binary, environment
from lab.logs import compacted
from lab.logs.readers import Reader
from lab.logs.stage import Stage
from lab.logs.topic import SEGMENT_BYTES, TENTH, Topic, pairs
from lab.monitoring import background
from lab.proof import PATIENCE, check, output, wait_for

#: A restore makes a group wait with COORDINATOR_LOAD_IN_PROGRESS or UNSTABLE_OFFSET_COMMIT. Some libraries report that to the
#: application, in these words, and then try again.
RESTORING = r"(?i)coordinator is (still )?loading|load in progress|unstable offsets"


def delete(topic: Topic) -> None:
    topic.brokers.run("topic", "delete", topic.name, "--yes")
    wait_for("the topic is gone", lambda: not topic.brokers.partitions(topic.name))


def undeleted(stage: Stage) -> None:
    topic = compacted.with_many_producers(stage.brokers().start())
    delete(topic)
    topic.brokers.run("topic", "restore", topic.name)
    stage.read(topic)


def topic_from_backup(stage: Stage) -> None:
    brokers = stage.brokers()
    brokers.add_store()
    topic = compacted.with_many_producers(brokers.start())
    brokers.run("backup", "now")
    delete(topic)
    brokers.run("backup", "restore", topic.name)
    check(topic.empty_offsets(), "the restored log has no empty batches")
    stage.read(topic)


def cluster_from_backup(stage: Stage) -> None:
    old = stage.brokers()
    store = old.add_store()
    topic = compacted.with_many_producers(old.start())
    old.run("backup", "now")
    old.stop()
    topic.brokers = stage.brokers(store.node_settings())
    program, _, _, *flags = topic.brokers.nodes[0].command()
    output(program, "cluster", "restore", "--from", store.url, *flags, env=environment())
    topic.brokers.start()
    check(topic.empty_offsets(), "the restored log has no empty batches")
    stage.read(topic)


def has_joined(reader: Reader) -> bool:
    """A library that reports the restore's error leaves its group for a while."""
    with closing(wire.Client(reader.topic.brokers.nodes[0].address)) as client:
        return bool(reader.member.count("error") or client.listed(reader.group) == ("Stable", "classic"))


def in_progress(stage: Stage) -> None:
    """The groups start during a restore. They must wait for their offsets in the backup, and not fall back to their reset policy."""
    brokers = stage.brokers()
    brokers.add_store()
    topic = Topic(brokers.start(), {"segment.bytes": SEGMENT_BYTES})
    topic.write_singly(pairs(range(40), TENTH))
    for group in stage.libraries:
        brokers.at_coordinator(group, calls.commit(group, topic.name, [0]))
    topic.forget([0])
    brokers.run("backup", "now")
    delete(topic)
    brokers.run("topic", "purge", topic.name, "--yes")
    brokers.limit_downloads(TENTH)
    with background(binary(), "backup", "restore", topic.name, "--bootstrap", brokers.bootstrap) as restore:
        wait_for("the restore begins", lambda: brokers.partitions(topic.name))
        with stage.reading(topic, RESTORING) as readers:
            readers.wait("unassigned", lambda reader: None if has_joined(reader) else "it does not join its group")
            readers.rest()
            check(restore.poll() is None, "the restore has ended too early")
            brokers.limit_downloads(1 << 30)
            check(restore.wait(PATIENCE) == 0, "the restore has failed")


KINDS = [undeleted, topic_from_backup, cluster_from_backup, in_progress]
