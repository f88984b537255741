"""Logs whose batches the broker has built or recompressed, or that are unusually large."""

import urllib.request

from lab import segments
from lab.logs.brokers import Brokers
from lab.logs.stage import Stage
from lab.logs.topic import TENTH, Topic, pairs
from lab.proof import PATIENCE, check


def with_codecs(brokers: Brokers, codecs: list[str]) -> Topic:
    topic = Topic(brokers, name="-".join(codecs))
    for codec in codecs:
        topic.alter(f"compression.type={codec}")
        # The second batch is larger than a block of snappy or lz4.
        topic.write(pairs(range(10)))
        topic.write(pairs(range(2), TENTH))
    found = {codec for _, codec, _, _ in segments.batches(brokers.nodes[0].data, topic.name, 0)}
    check(found >= set(codecs), f"the log has only the codecs {found}")
    return topic


def recompressed(stage: Stage) -> None:
    """KafkaJS comes with gzip alone."""
    brokers = stage.brokers().start()
    every, gzip = with_codecs(brokers, segments.CODECS[1:]), with_codecs(brokers, ["gzip"])
    stage.read({library: gzip if library == "kafkajs" else every for library in stage.libraries})


def large_batches(stage: Stage) -> None:
    """Each batch has 3 MiB, which is more than the libraries ask for."""
    topic = Topic(stage.brokers().start(), {"max.message.bytes": 4 << 20})
    topic.write(pairs(["single"], 3 << 20))
    topic.write(pairs(range(32), TENTH))
    stage.read(topic)


def http_and_command(stage: Stage) -> None:
    brokers = stage.brokers().start()
    topic, records = Topic(brokers), pairs(range(20))
    for key, value in records[:10]:
        urllib.request.urlopen(f"http://{brokers.lab.http[0]}/topics/{topic.name}?key={key.decode()}", value, PATIENCE).close()
    topic.expect(records[:10], 0, 0)
    topic.produce(records[10:])
    stage.read(topic)


KINDS = [recompressed, large_batches, http_and_command]
