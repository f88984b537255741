"""What is asked of a partition that takes part in transactions. A batch has three records, a marker one."""

from typing import Any

from answers.cases import ALIEN
from answers.group_cases import named
from answers.transactions.scene import impostors, new_topic, offsets, producer, producers, read, timed_out, topic_field
from answers.transactions.transactional import ENDS, OFFSETS, STATE, TRANSACTIONAL, Case, Json, Kept, Producer, body, init_request, produce_request
from lab.batch import batch

#: The time of the batches, unless a case gives another.
THEN = 1_700_000_000_000


def produce(world: Any, v: int) -> Case:
    for label, asked in writes(world, v):
        yield f"in a transaction, {label}", asked


def writes(world: Any, v: int) -> Case:
    """Up to version 11 the leader verifies that a partition has been added; from 12 on it adds the partition."""
    v2, topic = v >= 12, new_topic(world, "transacted", partitions=5)
    field, first = topic_field(world, topic, v >= 13), producer(world, "writer", v2)

    def one(by: Producer, sequence: int = 0, index: int = 0, **more: Any) -> Json:
        return produce_request(by.id, field, {index: by.writing(sequence, **more)})

    unannounced = producer(world, "unannounced", v2)
    yield "nothing added", one(unannounced, index=3)
    yield "nothing added: state", unannounced.described()
    yield "nothing added: read", read(world, topic, 3)

    first.add(topic, 0)
    for label, other in impostors(world, first):
        # Kafka takes a batch without a producer id, and here it would move the offsets of what follows.
        yield label, one(other, index=4 if other.producer_id < 0 else 0)
    yield "null transactional id", {**one(first), "transactionalId": None}
    yield "unknown partition", one(first, index=9)
    yield "wrong crc", one(first, bad_crc=True)
    yield "a marker", one(first, attributes=TRANSACTIONAL | 0x20)
    yield "two producers", produce_request(first.id, field, {0: first.writing(), 3: unannounced.writing(3)})
    yield "refusals: state", first.described()
    yield "refusals: read", read(world, topic)
    yield "first", one(first)
    yield "first, retried", one(first)
    yield "second, acks 1", {**one(first, 3), "acks": 1}
    yield "sequence gap", one(first, 9)
    yield "no sequence", one(first, -1)
    yield "a batch that is not transactional", one(first, 6, attributes=0)
    yield "open, a zombie's epoch", one(first.but(epoch=0), 6)
    yield "one partition added, one not", produce_request(first.id, field, {0: first.writing(6), 1: first.writing()})
    yield "open: state", first.described()
    yield "open: producers", producers(world, topic)

    # Kafka remembers the sequence of a batch that it could not verify, and then refuses higher ones: these come last.
    yield "open, an epoch ahead", one(first.but(epoch=2))
    first.but().init()
    yield "after a new producer came", one(first, 9)
    yield "after a new producer came, to another partition", one(first, index=2)
    yield "after a new producer came: read", read(world, topic)

    for end, commit in ENDS.items():
        done = producer(world, end, v2)
        done.write(topic)
        before = done.but()
        done.end(commit)
        yield f"late, after {end}", one(before, 3)
        yield f"late, after {end}: read", read(world, topic)
        done.add(topic, 0)
        if v2:
            yield f"the sequence goes on after {end}", one(done, 3)
        following = one(done, 0 if v2 else 3)
        yield f"the next after {end}", following
        done.end(commit)
        yield f"retried after {end}", following
    yield "after a timeout", one(timed_out(world, "late", topic, 2), index=2)

    stray = producer(world, "stray", v2)
    stray.add(topic, 2)
    yield "the first sequence is 5", one(stray, 5, index=2)
    yield "a transactional id and a plain batch", produce_request(stray.id, field, {1: batch()})
    yield "the topic of transactions", produce_request(None, topic_field(world, STATE, v >= 13), {0: batch()})


def fetch(world: Any, v: int) -> Case:
    topic = new_topic(world, "isolated")
    field = topic_field(world, topic, v >= 13, "topic")
    first, second, third = producer(world, "first"), producer(world, "second", v2=True), producer(world, "third")

    def one(offset: int, level: int = 1, limit: int = 1 << 20, **more: Any) -> Json:
        return {"maxWaitMs": 0, "minBytes": 0, "isolationLevel": level, **more, "topics": [
            {**field, "partitions": [{"partition": 0, "fetchOffset": offset, "partitionMaxBytes": limit}]}]}

    first.write(topic)  # 3 to 5
    second.write(topic)  # 6 to 8
    yield "two open, uncommitted", one(0, level=0)
    for label, offset in (("from 0", 0), ("at the last stable offset", 3), ("behind it", 6), ("at the end", 9), ("beyond the end", 10)):
        yield f"two open, {label}", one(offset)
    first.end(False)  # 9
    yield "one aborted, one open", one(0)
    third.write(topic)  # 10 to 12
    third.end(True)  # 13
    yield "committed behind an open one", one(0)
    second.end(False)  # 14
    first.write(topic)  # 15 to 17
    first.end(False)  # 18
    for offset in (0, 4, 9, 10, 14, 15, 18, 19):
        yield f"three aborted, from {offset}", one(offset)
    yield "three aborted, uncommitted", one(0, level=0)
    # A broker may also name transactions that begin behind the records which it sends.
    part = body(world.ask(1, v, one(6, limit=1)))["responses"][0]["partitions"][0]
    yield "three aborted, one batch", Kept({**part, "abortedTransactions": [
        aborted for aborted in part["abortedTransactions"] if aborted["firstOffset"] <= 8]})

    third.write(topic)  # 19 to 21
    waiting = {"connection": "waiting", "api": 1, "version": v, "request": one(19, maxWaitMs=30_000, minBytes=1)}
    world.send({**waiting, "silent": True})
    third.end(True)  # 22
    yield "waits for a commit", Kept(world.send({**waiting, "sent": True}))
    third.write(topic)  # 23 to 25
    if v >= 7:
        session = body(world.ask(1, v, one(23, sessionEpoch=0)))["sessionId"]
        yield "open, in a session", {**one(23, sessionId=session, sessionEpoch=1), "topics": []}
    third.end(False)  # 26
    if v >= 7:
        yield "aborted, in a session", {**one(23, sessionId=session, sessionEpoch=2), "topics": []}
    third.write(topic)  # 27 to 29
    third.write(topic)  # 30 to 32
    third.must(21, 2, {"timeoutMs": 3000, "topics": [{"name": topic, "partitions": [{"partitionIndex": 0, "offset": 30}]}]})
    yield "open, its beginning deleted", one(30)
    third.end(False)
    yield "aborted, its beginning deleted", one(30)
    if v == 12:
        # The batches are older than `segment.ms`, so the marker begins a segment.
        rolled = world.topic("rolled")
        first.write(rolled)
        first.end(False)
        yield "aborted in the next segment", read(world, rolled)


def list_offsets(world: Any, v: int) -> Case:
    topic, first = new_topic(world, "stable"), producer(world, "first")

    def all_of(state: str) -> Case:
        times = {"latest": -1, "earliest": -2, "a time before it": THEN, "its time": THEN + 1000, "a time after it": THEN + 2000,
                 **({"the greatest time": -3} if v >= 7 else {})}
        for level, isolation in enumerate(("uncommitted", "committed")[:2 if v >= 2 else 1]):
            for label, timestamp in times.items():
                yield f"{state}, {isolation}, {label}", {"replicaId": -1, "isolationLevel": level, "topics": [
                    {"name": topic, "partitions": [{"partitionIndex": 0, "timestamp": timestamp}]}]}

    first.write(topic, time=THEN + 1000)
    yield from all_of("an open transaction")
    first.end(False)
    yield from all_of("an aborted transaction")


def write_markers(world: Any, v: int) -> Case:
    """As a coordinator sends them, and `kafka-transactions abort`. The real coordinator does not learn of these."""
    topic = new_topic(world, "marked", partitions=5)

    def one(*markers: Json) -> Json:
        return {"markers": list(markers)}

    for index, (end, commit) in enumerate(ENDS.items()):
        first, there = producer(world, end), {topic: [index]}
        first.write(topic, index)
        yield f"{end}, a zombie's epoch", one(first.but(epoch=0).marking(there, commit))
        yield f"{end}, a zombie's epoch: read", read(world, topic, index)
        yield end, one(first.marking(there, commit, 5))
        yield f"{end}: read", read(world, topic, index)
        yield f"{end}, retried", one(first.marking(there, commit, 5))
        yield f"{end}, then the opposite", one(first.marking(there, not commit, 5))
        first.write(topic, index)
        yield f"{end}, an old coordinator epoch", one(first.marking(there, commit, 4))
        yield f"{end}, coordinator epoch -1", one(first.marking(there, commit, -1))
        yield f"{end}, both epochs old", one(first.but(epoch=0).marking(there, commit, 4))
        yield f"{end}, old epochs: producers", producers(world, topic, index)
        yield f"{end}, newer epochs", one(first.but(epoch=2).marking(there, commit, 6))
        yield f"{end}, newer epochs: producers", producers(world, topic, index)
        yield f"{end}, newer epochs: read", read(world, topic, index)

        group, committer = named(world, end), producer(world, f"committer{end}")
        committer.commit_offset(group, topic)
        there = {OFFSETS: committer.described().answer["topics"][0]["partitions"]}
        yield f"{end} of offsets, a zombie's epoch", one(committer.but(epoch=0).marking(there, commit))
        yield f"{end} of offsets, a zombie's epoch: offsets", offsets(world, group, topic)
        yield f"{end} of offsets", one(committer.marking(there, commit, 5))
        yield f"{end} of offsets: offsets", offsets(world, group, topic)
        yield f"{end} of offsets, an old coordinator epoch", one(committer.marking(there, commit, 4))

    left, right = producer(world, "left"), producer(world, "right")
    yield "a producer that has not written", one(left.marking({topic: [2]}))
    yield "a producer that has not written: producers", producers(world, topic, 2)
    yield "a producer that has not written: read", read(world, topic, 2)
    yield "unknown topic", one(left.marking({ALIEN: [0]}))
    yield "known and unknown partitions", one(left.marking({topic: [2, 9, -1]}))
    yield "unknown partition of offsets", one(left.marking({OFFSETS: [999]}))
    yield "no markers", one()
    yield "no topics", one(left.marking({}))
    yield "no partitions", one(left.marking({topic: []}))
    yield "two markers of one producer", one(left.marking({topic: [2]}), left.marking({topic: [3]}))
    left.write(topic, 3)
    right.write(topic, 3)
    yield "two producers", one(left.marking({topic: [3]}, commit=True), right.marking({topic: [3]}))
    yield "two producers: read", read(world, topic, 3)
    yield "one refused, one written", one(left.but(epoch=0).marking({topic: [3]}), right.marking({topic: [3]}))
    if v >= 2:
        # KIP-1228: a marker of transaction version 2 ends a transaction only with a higher epoch.
        new, there = producer(world, "new", v2=True), {topic: [4]}
        new.write(topic, 4)
        yield "version 2, the transaction's epoch", one(new.marking(there, transactionVersion=2))
        yield "version 2, the transaction's epoch: read", read(world, topic, 4)
        bumped = new.but(epoch=2).marking(there, transactionVersion=2)
        yield "version 2", one(bumped)
        yield "version 2, retried", one(bumped)
        new.end(False)
        new.write(topic, 4)
        yield "version 2, retried during the next transaction", one(bumped)
        yield "version 2, retried during the next transaction: read", read(world, topic, 4)
        yield "version 1, the transaction's epoch", one(new.marking(there, transactionVersion=1))
        yield "version 1, the transaction's epoch: read", read(world, topic, 4)


def describe_producers(world: Any, v: int) -> Case:
    topic, untouched = new_topic(world, "producers", partitions=2), world.topic("untouched", filled=False)

    def one(*indexes: int, name: str = topic) -> Json:
        return {"topics": [{"name": name, "partitionIndexes": list(indexes)}]}

    yield "records of no producer", one(0)
    yield "never written to", one(0, name=untouched)
    old, new = producer(world, "old"), producer(world, "new", v2=True)
    idempotent = old.but()
    idempotent.take(old.must(22, 4, init_request(None)))
    old.must(0, 11, produce_request(None, {"name": topic}, {0: idempotent.writing(attributes=0)}))
    yield "idempotent", one(0)
    for end, commit in ENDS.items():
        for each in (old, new, old):
            each.write(topic)
        yield f"before {end}", one(0)
        old.end(commit)
        new.end(commit)
        yield f"after {end}", one(0)
    yield "two partitions", one(0, 1)
    yield "a partition twice", one(1, 1)
    yield "unknown partitions", one(9, -1)
    yield "unknown topic", one(0, name=ALIEN)
    yield "invalid topic", one(0, name="bad name")
    yield "empty topic", one(0, name="")
    yield "no partitions", one()
    yield "no topics", {"topics": []}
    new.commit_offset(named(world, "pending"), topic)
    answer = body(world.ask(61, v, one(*new.described().answer["topics"][0]["partitions"], name=OFFSETS)))
    # Where the transaction begins depends on what groups have written there.
    yield "pending offsets", Kept([
        {**each, "currentTxnStartOffset": each["currentTxnStartOffset"] >= 0}
        for each in answer["topics"][0]["partitions"][0]["activeProducers"] if each["producerId"] == new.producer_id])


CASES = {0: produce, 1: fetch, 2: list_offsets, 27: write_markers, 61: describe_producers}
