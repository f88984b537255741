"""What the cases of transactions share: producers in a given state, and looks at what a request left behind.

The cases are written as those of `../cases.py`. Their topics begin with three records of no producer in each partition.
"""

from collections.abc import Iterator
from typing import Any

from answers.cases import ALIEN, STRANGER
from answers.transactions.transactional import Json, Kept, Producer, add_request, body, state, until

#: How a client takes part, for labels: whether it speaks transaction version 2.
CLIENTS = {"version 1": False, "version 2": True}


def own(world: Any, label: str) -> str:
    """A name of the API and the version in hand."""
    return f"{label}-{world.key}-{world.version}"


def new_topic(world: Any, label: str, partitions: int = 1) -> str:
    """Its partitions have one segment, though markers are years younger than batches: a fetch ends where a segment does."""
    name: str = world.topic(label, partitions, configs={"segment.ms": str(1 << 50)})
    return name


def producer(world: Any, label: str, v2: bool = False) -> Producer:
    """A new producer in epoch 1, so that there is an older epoch."""
    made = Producer(world.ask, own(world, label), v2)
    made.init()
    return made


def timed_out(world: Any, label: str, topic: str, index: int = 0) -> Producer:
    """A producer whose transaction the coordinator has aborted, and which does not know it."""
    late = Producer(world.ask, own(world, label), timeout=1)
    late.must(24, 3, add_request(3, late.adding({topic: [index]})))
    until(lambda: state(world.ask, late.id), lambda found: found["transactionState"] == "CompleteAbort")
    return late


def impostors(world: Any, real: Producer) -> Iterator[tuple[str, Producer]]:
    """Everybody who could be taken for that producer."""
    other = producer(world, f"beside-{real.id.split('-')[0]}")
    yield "a zombie's epoch", real.but(epoch=real.epoch - 1)
    yield "an epoch ahead", real.but(epoch=real.epoch + 1)
    yield "no epoch", real.but(epoch=-1)
    yield "another producer's id", real.but(producer_id=other.producer_id)
    yield "no producer id", real.but(producer_id=-1)
    yield "another producer's transactional id", real.but(id=other.id)
    yield "unknown transactional id", real.but(id="no-such-transaction")
    yield "empty transactional id", real.but(id="")


def topic_field(world: Any, name: str, by_id: bool, field: str = "name") -> Json:
    return {"topicId": STRANGER if name == ALIEN else world.id(name)} if by_id else {field: name}


def read(world: Any, topic: str, index: int = 0) -> Kept:
    """What a consumer of committed records gets of a partition."""
    answer = world.ask(1, 12, {"maxWaitMs": 0, "isolationLevel": 1, "topics": [
        {"topic": topic, "partitions": [{"partition": index, "fetchOffset": 0, "partitionMaxBytes": 1 << 20}]}]})
    found = body(answer)["responses"][0]["partitions"][0]
    return Kept({field: found[field] for field in (
        "errorCode", "highWatermark", "lastStableOffset", "abortedTransactions", "recordsSizeInBytes")})


def producers(world: Any, topic: str, index: int = 0) -> Kept:
    """The producers that a partition knows."""
    answer = world.ask(61, 0, {"topics": [{"name": topic, "partitionIndexes": [index]}]})
    return Kept(body(answer)["topics"][0]["partitions"][0]["activeProducers"])


def offsets(world: Any, group: str, topic: str) -> Kept:
    """The stable offsets of a group in the first two partitions."""
    answer = world.ask(9, 7, {"groupId": group, "requireStable": True, "topics": [{"name": topic, "partitionIndexes": [0, 1]}]})
    return Kept(body(answer)["topics"][0]["partitions"])
