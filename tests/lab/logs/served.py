"""Ordinary logs in the states that a partition passes through on its brokers."""

import json
import time
from contextlib import suppress
from pathlib import Path

from lab import calls, segments
from lab.logs import compacted
from lab.logs.readers import FETCHES
from lab.logs.stage import Stage
from lab.logs.topic import TENTH, Topic, pairs
from lab.proof import check, wait_for
from lab.server import Server

#: A broker samples its history whenever the clock reaches a multiple of this.
SAMPLE_SECONDS = 15


def never_written(stage: Stage) -> None:
    """The partitions have no files, and then rest in the readers' fetch sessions while one of them is written."""
    topic = Topic(stage.brokers().start(), replicas=[[1]] * 6)
    with stage.reading(topic) as readers:
        readers.wait_for_partitions()
        readers.rest()
        topic.write(pairs(["first"]), partition=3)


def open_logs(node: Server) -> set[str]:
    """The names of the directories in which the node has an open file."""
    names = set()
    for descriptor in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            names.add(descriptor.readlink().parent.name)
    return names


def closed(stage: Stage) -> None:
    """After a restart, a fetch meets one open log with records beside closed ones.

    The first request for a log opens it. Each library therefore has its own topic, and committed offsets that spare it ListOffsets.
    """
    brokers = stage.brokers().start()
    topics = {library: Topic(brokers, replicas=[[1]] * 8, name=library) for library in stage.libraries}
    for group, topic in topics.items():
        for partition in topic.partitions:
            topic.write(pairs(range(3)), partition)
            topic.forget([0], partition)
        brokers.at_coordinator(group, calls.commit(group, topic.name, topic.partitions))
    brokers.stop()
    # A sample opens the logs in which a group is behind, so the node starts just after one was due.
    time.sleep(SAMPLE_SECONDS - time.time() % SAMPLE_SECONDS)
    # `Brokers.start` would describe the topics, which opens their logs.
    brokers.lab.cluster.start()
    for topic in topics.values():
        topic.write(pairs(["opens the log"]))
    found = {name for name in open_logs(brokers.nodes[0]) if name.rpartition("-")[0] in topics}
    check(found == {f"{name}-0" for name in topics}, f"the open logs are {sorted(found)}")
    stage.read(topics)
    # Most libraries retry such an error in silence.
    errors = brokers.counter('ottla_request_errors_total{api="Fetch",error="OFFSET_NOT_AVAILABLE"}')
    check(not errors, f"the node has answered {errors:.0f} reads with OFFSET_NOT_AVAILABLE")


def moved(stage: Stage) -> None:
    """The partition moves to another broker, and then to another disk, while the readers wait at its end."""
    brokers = stage.brokers(count=2, directories=["a", "b"]).start()
    topic = compacted.with_many_producers(brokers)

    def move(directory: str) -> None:
        plan = {"version": 1, "partitions": [{"topic": topic.name, "partition": 0, "replicas": [2], "log_dirs": [directory]}]}
        brokers.run("reassign", "apply", "-", "--wait", stdin=json.dumps(plan))

    with stage.reading(topic) as readers:
        readers.catch_up()
        move("any")
        wait_for("the move to node 2", lambda: topic.leader() == 2)
        topic.write(pairs(["between the moves"]))
        readers.catch_up()
        [other] = set(brokers.nodes[1].data_directories()) - {topic.directory().parent}
        move(str(other))
        wait_for("the move to the other disk", lambda: (other / f"{topic.name}-0").exists())


def follower(stage: Stage) -> None:
    """The readers are in the rack of a follower, which has empty batches too. kafka-go ignores racks, and reads from the leader."""
    brokers = stage.brokers(["replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"], count=2)
    for node, rack in zip(brokers.nodes, ["far", "near"]):
        node.config.append(f"broker.rack={rack}")
    topic = compacted.with_many_producers(brokers.start(), replicas=[1, 2])

    def follower_batches() -> list[int]:
        with suppress(FileNotFoundError):
            return [count for *_, count in segments.batches(brokers.nodes[1].data, topic.name, 0)]
        return []

    topic.alter("segment.ms=200")
    wait_for("the follower has compacted its log", lambda: follower_batches().count(0) == len(topic.empty_offsets()))
    topic.alter("segment.ms")
    with stage.reading(topic, rack="near"):
        pass
    served = brokers.lab.values(FETCHES)
    check(stage.libraries == ["kafka-go"] or len(served) == 2 and served[1] > 0, f"the nodes have served {served} fetches")


def unclean_election(stage: Stage) -> None:
    """A replica that lacks the last records has become the leader, and has given their offsets to new records."""
    brokers = stage.brokers(count=3).start()
    topic = Topic(brokers, {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"}, [[1, 2]])
    topic.write(pairs(range(10)))
    brokers.nodes[1].stop()
    topic.write(pairs(range(10, 20)))
    brokers.nodes[0].stop()
    brokers.nodes[1].start()
    wait_for("the unclean election", lambda: topic.leader() == 2)
    check(topic.end() == 10, f"the new leader's log ends at {topic.end()}")
    topic.forget(range(10, 20))
    topic.write(pairs(range(20, 25)))
    brokers.start()
    stage.read(topic)


def quota(stage: Stage) -> None:
    brokers = stage.brokers(["quota.window.num=2"]).start()
    topic = Topic(brokers)
    topic.write_singly(pairs(range(25), TENTH))
    brokers.run("quota", "set", "default-client-id", "--consume", 6 * TENTH)
    stage.read(topic)
    check(brokers.counter("ottla_quota_throttle_seconds_total"), "no reader was throttled")


KINDS = [never_written, closed, moved, follower, unclean_election, quota]
