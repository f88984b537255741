"""What is asked of the transaction coordinator."""

import time
from typing import Any

from answers.cases import ALIEN
from answers.group_cases import named
from answers.transactions.scene import CLIENTS, impostors, new_topic, offsets, own, producer, producers, read, timed_out
from answers.transactions.transactional import ENDS, LONGEST_MS, OFFSETS, STATE, Case, Json, Kept, Producer, add_request, body, init_request, state


def api_versions(world: Any, v: int) -> Case:
    if v >= 3:
        answer = body(world.ask(18, v, {"clientSoftwareName": "wire", "clientSoftwareVersion": "1.0"}))
        yield "transaction version", Kept([
            feature["maxVersionLevel"] for feature in answer.get("finalizedFeatures", []) if feature["name"] == "transaction.version"])


def find_coordinator(world: Any, v: int) -> Case:
    def one(*keys: str) -> Json:
        return {"keyType": 1, **({"coordinatorKeys": list(keys)} if v >= 4 else {"key": keys[0]})}

    if v >= 1:
        yield "a transactional id", one("any")
        yield "empty transactional id", one("")
    if v >= 4:
        yield "two transactional ids", one("any", "another")
        yield "a transactional id twice", one("any", "any")
        yield "no transactional ids", one()
    if v == 6:
        topic = body(world.ask(3, 12, {"topics": [{"name": STATE}], "allowAutoTopicCreation": False}))["topics"][0]
        yield "the topic of transactions", Kept({**topic, "partitions": len(topic["partitions"])})
        keys = ["cleanup.policy", "compression.type", "min.insync.replicas", "segment.bytes", "unclean.leader.election.enable"]
        found = body(world.ask(32, 4, {"resources": [{"resourceType": 2, "resourceName": STATE, "configurationKeys": keys}]}))
        yield "the configs of the topic of transactions", Kept({one["name"]: one["value"] for one in found["results"][0]["configs"]})


def init_producer_id(world: Any, v: int) -> Case:
    topic, id = new_topic(world, "initialised", partitions=2), own(world, "new")
    yield "a new transactional id", init_request(id, 60_000)
    yield "a new transactional id: state", Kept(state(world.ask, id))
    yield "again, with the longest timeout", init_request(id)
    for label, timeout in (("above the maximum", LONGEST_MS + 1), ("0", 0), ("-1", -1)):
        yield f"timeout {label}", init_request(id, timeout)
    yield "refused timeouts: state", Kept(state(world.ask, id))
    yield "timeout of a new id above the maximum", init_request(own(world, "refused"), LONGEST_MS + 1)
    yield "timeout of a new id above the maximum: state", Kept(state(world.ask, own(world, "refused")))
    yield "timeout without a transactional id", init_request(None, -1)
    yield "an id that is no topic's name", init_request(own(world, "caf\u00e9 / *"))
    for index, (client, v2) in enumerate(CLIENTS.items()):
        first = producer(world, f"restarted{index}", v2)
        for end, commit in ENDS.items():
            first.write(topic, index)
            first.end(commit)
            yield f"after {end}, {client}", init_request(first.id)
            first.take(world.last)
            yield f"after {end}, {client}: state", first.described()
        first.write(topic, index)
        yield f"while open, {client}", init_request(first.id)
        yield f"while open, {client}: state", first.described()
        yield f"while open, {client}: read", read(world, topic, index)
        yield f"while open, {client}: producers", producers(world, topic, index)
    yield "after a timeout", init_request(timed_out(world, "late", topic).id)
    if v >= 3:
        yield from bumps(world)


def bumps(world: Any) -> Case:
    """KIP-360: a producer that names its epoch gets the next one, and fences nobody who came after it."""
    topic, first = new_topic(world, "bumped", partitions=2), producer(world, "bumped")
    for label, other in impostors(world, first):
        # Asking for an unknown id makes it, and other cases need that one unknown.
        yield f"bump, {label}", other.but(id=own(world, "unknown")).bumping() if label.startswith("unknown") else other.bumping()
    yield "refused bumps: state", first.described()
    yield "bump", first.bumping()
    second = first.but()
    second.take(world.last)
    yield "bump, retried", first.bumping()
    yield "bump, retried: state", first.described()
    yield "second bump", second.bumping()
    yield "the first bump after the second", first.bumping()
    second.but().init()
    yield "bump, retried after a new producer came", second.bumping()
    yield "bump without a transactional id", {**first.bumping(), "transactionalId": None}
    for index, (client, v2) in enumerate(CLIENTS.items()):
        busy = producer(world, f"busy{index}", v2)
        busy.write(topic, index)
        yield f"bump while open, {client}", busy.bumping()
        yield f"bump while open, {client}: state", busy.described()
        yield f"bump while open, {client}: read", read(world, topic, index)
        yield f"bump while open, retried, {client}", busy.bumping()
        done = producer(world, f"done{index}", v2)
        done.write(topic, index)
        before = done.but()
        done.end(True)
        yield f"bump with the epoch of a committed transaction, {client}", before.bumping()
        yield f"bump with the epoch of a committed transaction, {client}: state", done.described()
        successor = producer(world, f"successor{index}", v2)
        successor.write(topic, index)
        yield f"a zombie's bump while open, {client}", successor.but(epoch=0).bumping()
        yield f"a zombie's bump while open, {client}: state", successor.described()
    late = timed_out(world, "overdue", topic)
    yield "bump after a timeout", late.bumping()
    yield "bump after a timeout: state", late.described()


def add_partitions(world: Any, v: int) -> Case:
    topic, second, first = new_topic(world, "added", partitions=3), new_topic(world, "added-too"), producer(world, "adder")

    def one(topics: dict[str, list[int]], by: Producer = first) -> Json:
        return add_request(v, by.adding(topics))

    for label, other in impostors(world, first):
        yield label, one({topic: [0]}, other)
    yield "unknown partition", one({topic: [9]})
    yield "negative partition", one({topic: [-1]})
    yield "known and unknown partition", one({topic: [0, 9]})
    yield "known and unknown topic", one({topic: [0], ALIEN: [0]})
    yield "invalid and empty topic", one({"bad name": [0], "": [0]})
    yield "a zombie's unknown partition", one({topic: [0, 9]}, first.but(epoch=0))
    yield "refusals: state", first.described()
    yield "first", one({topic: [0]})
    yield "first: state", first.described()
    yield "again", one({topic: [0]})
    yield "a zombie's, of an added partition", one({topic: [0]}, first.but(epoch=0))
    yield "a partition twice", one({topic: [1, 1]})
    yield "two topics", one({topic: [0, 1], second: [0]})
    yield "two topics: state", first.described()
    for end, commit in ENDS.items():
        first.end(commit)
        yield f"after {end}", one({topic: [2]})
        yield f"after {end}: state", first.described()
    named(world, "any")
    for name in (OFFSETS, STATE):
        yield f"internal topic {name}", one({name: [0]})
    empty = producer(world, "empty")
    yield "no topics", one({}, empty)
    yield "no topics: state", empty.described()
    yield "no partitions", one({topic: []}, empty)
    yield "after a timeout", one({topic: [0]}, timed_out(world, "late", topic))
    if v >= 4:
        yield from of_brokers(world, v, topic)


def of_brokers(world: Any, v: int, topic: str) -> Case:
    """What only brokers send: several transactions at once, and the question whether a partition has been added."""
    first, second = producer(world, "first"), producer(world, "second")

    def verify(*indexes: int, by: Producer = first) -> Json:
        return add_request(v, by.adding({topic: list(indexes)}, verifyOnly=True))

    yield "verify, nothing begun", verify(0)
    yield "verify, nothing begun: state", first.described()
    yield "two transactions", add_request(v, first.adding({topic: [0]}), second.adding({topic: [1]}))
    yield "verify", verify(0)
    yield "verify, added and not", verify(0, 1)
    yield "verify, unknown partition", verify(0, 9)
    yield "verify, no partitions", verify()
    for label, other in impostors(world, first):
        yield f"verify, {label}", verify(0, by=other)
    yield "one verified, one added", add_request(v, first.adding({topic: [2]}, verifyOnly=True), second.adding({topic: [2]}))
    yield "one refused, one added", add_request(v, first.but(epoch=0).adding({topic: [1]}), second.adding({topic: [0]}))
    yield "two transactions: state of the first", first.described()
    yield "two transactions: state of the second", second.described()
    first.end(True)
    yield "verify after commit", verify(0)


def add_offsets(world: Any, v: int) -> Case:
    group, first = named(world, "added"), producer(world, "adder")

    def one(group: str = group, by: Producer = first) -> Json:
        return {**by.naming(), "groupId": group}

    for label, other in impostors(world, first):
        yield label, one(by=other)
    yield "refusals: state", first.described()
    yield "first", one()
    yield "first: state", first.described()
    yield "again", one()
    yield "a zombie's, of an added group", one(by=first.but(epoch=0))
    yield "another group", one("another")
    yield "empty group id", one("")
    yield "three groups: state", first.described()
    for end, commit in ENDS.items():
        first.end(commit)
        yield f"after {end}", one()
        yield f"after {end}: state", first.described()
    yield "after a timeout", one(by=timed_out(world, "late", new_topic(world, "offsets-added")))


def end_txn(world: Any, v: int) -> Case:
    for end, commit in ENDS.items():
        for label, asked in ends(world, v, end, commit):
            yield f"{end}, {label}", asked


def ends(world: Any, v: int, end: str, commit: bool) -> Case:
    """Version 5 is that of transaction version 2. There, a request with the epoch before the current one is a retry."""
    v2, topic, group = v >= 5, new_topic(world, f"ended-{end}", partitions=4), named(world, end)
    idle = producer(world, f"idle{end}", v2)
    yield "nothing begun, a zombie's epoch", idle.but(epoch=0).ending(commit)
    yield "nothing begun", idle.ending(commit)
    yield "nothing begun, retried", idle.ending(commit)
    yield "nothing begun: state", idle.described()

    first = producer(world, end, v2)
    first.write(topic, 0)
    first.write(topic, 1)
    first.commit_offset(group, topic)
    for label, other in impostors(world, first):
        yield label, other.ending(commit)
    yield "refusals: state", first.described()
    before = first.but()
    yield "open", first.ending(commit)
    first.take(world.last)
    yield "open: state", first.described()
    yield "open: producers", producers(world, topic)
    yield "open: offsets", offsets(world, group, topic)
    yield "retried", before.ending(commit)
    yield "retried as the opposite", before.ending(not commit)
    yield "ended, an epoch before the transaction's", before.but(epoch=0).ending(commit)
    yield "ended, an epoch ahead", first.but(epoch=first.epoch + 1).ending(commit)
    for index in (0, 1):
        yield f"retries: read partition {index}", read(world, topic, index)
    if v2:
        yield "ended, commit in the new epoch", first.ending(True)
        yield "ended, abort in the new epoch", first.ending(False)
        first.take(world.last)
        yield "ended, abort in the new epoch: state", first.described()
        before = first.but(epoch=first.epoch - 1)
    first.write(topic, 0)
    yield "retried during the next transaction", before.ending(commit)
    yield "retried during the next transaction: read", read(world, topic)

    mixed = producer(world, f"mixed{end}", not v2)
    mixed.write(topic, 2)
    yield "begun in the other transaction version", mixed.ending(commit)
    yield "begun in the other transaction version: producers", producers(world, topic, 2)

    fenced = producer(world, f"fenced{end}", v2)
    fenced.write(topic, 2)
    fenced.but().init()
    yield "after a new producer came", fenced.ending(commit)
    late = timed_out(world, f"late{end}", topic, 2)
    yield "after a timeout", late.ending(commit)
    yield "after a timeout: state", late.described()

    silent = producer(world, f"silent{end}")
    silent.add(topic, 3)
    yield "added and not written", silent.ending(commit)
    yield "added and not written: read", read(world, topic, 3)
    if v >= 4:
        doomed, bereft = new_topic(world, f"doomed-{end}"), producer(world, f"bereft{end}", v2)
        bereft.write(doomed)
        bereft.write(topic, 3)
        bereft.must(20, 5, {"timeoutMs": 5000, "topicNames": [doomed]})
        yield "a topic was deleted", bereft.ending(commit)
        yield "a topic was deleted: read the other", read(world, topic, 3)


def in_every_state(world: Any) -> dict[str, Producer]:
    """A producer in each state that lasts."""
    topic, other = new_topic(world, "states", partitions=2), new_topic(world, "states-too")
    made = {label: producer(world, label, v2=label == "aborted") for label in ("empty", "open", "committed", "aborted")}
    for label in ("open", "committed", "aborted"):
        made[label].write(topic, 0)
    made["open"].write(topic, 1)
    made["open"].write(other)
    made["committed"].end(True)
    made["aborted"].end(False)
    return made


def describe_transactions(world: Any, v: int) -> Case:
    def one(*ids: str) -> Json:
        return {"transactionalIds": list(ids)}

    made = in_every_state(world)
    for label, each in made.items():
        yield label, one(each.id)
    made["open"].commit_offset(named(world, "described"), own(world, "states"))
    yield "with offsets", one(made["open"].id)
    yield "timed out", one(timed_out(world, "late", own(world, "states")).id)
    yield "unknown", one("no-such-transaction")
    yield "empty transactional id", one("")
    yield "known and unknown", one(made["empty"].id, "no-such-transaction")
    yield "twice", one(made["empty"].id, made["empty"].id)
    yield "none", one()
    made["empty"].but(v2=True).write(own(world, "states"))
    yield "begun by a batch", one(made["empty"].id)


def list_transactions(world: Any, v: int) -> Case:
    def listed(**filters: Any) -> Kept:
        """Without the transactions of other cases."""
        answer = body(world.ask(66, v, filters))
        return Kept({**answer, "transactionStates": [
            one for one in answer["transactionStates"] if one["transactionalId"].endswith(own(world, ""))]})

    made = in_every_state(world)
    yield "all", listed()
    for states in (["Empty"], ["Ongoing"], ["CompleteCommit", "CompleteAbort"], ["ongoing"], ["Funny"], ["Funny", "Ongoing"], [""],
                   ["PrepareCommit", "PrepareAbort", "PrepareEpochFence", "Dead"], ["Funny", "Funny"]):
        yield f"states {states}", listed(stateFilters=states)
    ids = [made["open"].producer_id, made["empty"].producer_id]
    yield "two producers", listed(producerIdFilters=ids)
    yield "unknown producers", listed(producerIdFilters=[-1, 1 << 40])
    yield "producers and a state", listed(producerIdFilters=ids, stateFilters=["Ongoing"])
    if v >= 1:
        time.sleep(0.005)
        for duration in (0, 3_600_000, -2):
            yield f"longer than {duration} ms", listed(durationFilter=duration)
    if v >= 2:
        for pattern in ("open.*", "open", "pen.*", "(open|empty)-\\d+-\\d", "open|empty.*", "(?i)OPEN.*", "", "("):
            yield f"pattern '{pattern}'", listed(transactionalIdPattern=pattern)
        yield "a pattern and a state", listed(transactionalIdPattern=".*ted-.*", stateFilters=["CompleteAbort"])


CASES = {18: api_versions, 10: find_coordinator, 22: init_producer_id, 24: add_partitions, 25: add_offsets, 26: end_txn,
         65: describe_transactions, 66: list_transactions}
