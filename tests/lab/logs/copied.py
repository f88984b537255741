"""Compacted logs that come from another cluster."""

from lab.binaries import environment
from lab.imports import import_command
from lab.kafka import LEAN, QUICK_JVM
from lab.logs import compacted
from lab.logs.brokers import Brokers
from lab.logs.stage import Stage
from lab.logs.topic import Topic, pairs
from lab.proof import check, output

MIRROR = "copy"


def mirrored(stage: Stage, option: str) -> tuple[Topic, Brokers]:
    """A topic with empty batches at its source, and the cluster that has copied it."""
    topic, target = compacted.with_many_producers(stage.brokers().start()), stage.brokers().start()
    target.run("mirror", "create", MIRROR, "--source", topic.brokers.bootstrap, "--sync-interval", "1s", option)
    target.wait_for_ends(topic.brokers.ends([topic.name]))
    return topic, target


def move_to(topic: Topic, brokers: Brokers) -> None:
    empty = topic.empty_offsets()
    topic.brokers = brokers
    compacted.check_empty(topic, empty)


def mirror(stage: Stage) -> None:
    """The readers start while the mirror copies, and go on through its promotion."""
    topic, target = mirrored(stage, "--no-groups")
    source = topic.brokers
    move_to(topic, target)
    with stage.reading(topic) as readers:
        readers.catch_up()
        topic.brokers = source
        topic.write(pairs(["mirrored"]))
        topic.brokers = target
        readers.catch_up()
        target.run("mirror", "promote", MIRROR)


def standby(stage: Stage) -> None:
    """A standby accepts no groups, so the readers start after the switch."""
    topic, target = mirrored(stage, "--standby")
    target.wait_for_mirror(MIRROR)
    target.run("mirror", "switch", MIRROR, "--yes")
    move_to(topic, target)
    stage.read(topic)


def imported(stage: Stage) -> None:
    """Kafka's cleaner leaves gaps between segments, which the import fills with empty batches."""
    kafka = stage.brokers([*LEAN, "log.initial.task.delay.ms=100"], kind="kafka", jvm=QUICK_JVM).start()
    topic = compacted.with_emptied_segment_ends(kafka)
    check(not topic.empty_offsets(), "Kafka's own log has empty batches")
    kafka.stop()
    topic.brokers = stage.brokers()
    output(*import_command(topic.brokers.nodes[0], kafka.nodes[0].data_directories()), env=environment())
    topic.brokers.start()
    compacted.check_empty(topic, [9, 19])
    stage.read(topic)


KINDS = [mirror, standby, imported]
