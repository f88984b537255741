"""ShareFetch and ShareAcknowledge: sessions, the lending of records, and valid and invalid acknowledgements."""

from typing import Any

from answers.cases import STRANGER
from answers.group_cases import named, stable
from answers.queues.requests import ACCEPT, ACKNOWLEDGE, CLOSE, FETCH, GAP, OPEN, REJECT, RELEASE, RENEW, Range, partition
from answers.queues.scene import SESSIONS_MAX, SHORTEST_LOCK_MS, Queue, must
from answers.secured.stage import values
from answers.transactions.transactional import Case, Kept, Producer, await_coordinator, until

#: Acknowledgements that must change nothing. The member holds the offsets 0 to 2, and another member holds 3 to 5.
INVALID: dict[str, list[Range]] = {
    "records of another member": [(3, 5, ACCEPT)],
    "own records and those of another member": [(0, 2, ACCEPT), (3, 5, ACCEPT)],
    "records that do not exist": [(10, 12, ACCEPT)],
    "a range up to the largest offset": [(0, 2**63 - 1, ACCEPT)],
    "negative offsets": [(-5, -3, ACCEPT)],
    "a range that runs backwards": [(2, 0, ACCEPT)],
    "overlapping ranges": [(0, 2, ACCEPT), (1, 2, ACCEPT)],
    "ranges that share one offset": [(0, 1, ACCEPT), (1, 2, ACCEPT)],
    "descending ranges": [(2, 2, ACCEPT), (0, 0, ACCEPT)],
    "no type": [(0, 2)],
    "too few types": [(0, 2, ACCEPT, ACCEPT)],
    "an unknown type": [(0, 2, 9)],
    "a negative type": [(0, 2, -1)],
    "a renewal without its flag": [(0, 2, RENEW)],
}


def sessions(world: Any) -> Case:
    with Queue(world, "sessions") as queue:
        one = queue.holder()
        yield "no session", queue.session().ask(shareSessionEpoch=1)
        yield "closing no session", queue.session().ask(shareSessionEpoch=CLOSE)
        yield "acknowledgements in the first request", queue.session().ask((0, 2, ACCEPT))
        yield "no topics", one.ask(topics=[])
        yield "a stale session epoch", one.ask(shareSessionEpoch=1)
        yield "a future session epoch", one.ask(shareSessionEpoch=9)
        yield "session epoch -2", one.ask(shareSessionEpoch=-2)
        yield "null group id", one.ask(groupId=None)
        yield "empty group id", one.ask(groupId="")
        yield "null member id", one.ask(memberId=None)
        yield "empty member id", one.ask(memberId="")
        yield "long member id", one.ask(memberId="m" * 37)
        yield "closing", one.ask((0, 0, ACCEPT), shareSessionEpoch=CLOSE)
        yield "closing releases the other records", queue.session().take()
        yield "a closed session", one.ask(shareSessionEpoch=2)


def acknowledgements(world: Any) -> Case:
    with Queue(world, "invalid") as queue:
        one = queue.holder()
        queue.write()
        other = queue.holder()
        for label, ranges in INVALID.items():
            yield label, one.ask(*ranges)
        yield "accept behind a lent record", one.ask((1, 2, ACCEPT))
        yield "accept behind a lent record: offsets", queue.offsets()
        yield "accept twice", one.ask((1, 2, ACCEPT))
        yield "accept", one.ask((0, 0, ACCEPT))
        yield "accept below the start offset", one.ask((0, 2, ACCEPT))
        yield "a type for each offset", other.ask((3, 5, REJECT, GAP, ACCEPT))
        yield "nothing is left", other.fetch()
        yield "acknowledging in an unknown topic", one.ask(topics=[partition(STRANGER, (0, 0, ACCEPT))])
        yield "acknowledging in an unknown partition", other.ask(topics=[partition(queue.id, (0, 0, ACCEPT), index=7)])


def renewals(world: Any) -> Case:
    renewing = {"isRenewAck": True} | dict.fromkeys(["maxWaitMs", "minBytes", "maxBytes", "maxRecords"] if world.key == FETCH else [], 0)
    with Queue(world, "renewed") as queue:
        one, other = queue.holder(), queue.session()
        other.fetch()
        yield "renew", one.ask((0, 2, RENEW), **renewing)
        yield "renew records of another member", other.ask((0, 2, RENEW), **renewing)
        yield "renew and accept", one.ask((0, 2, RENEW, ACCEPT, RENEW), **renewing)
        yield "renew and fetch", one.fetch((0, 0, RENEW), isRenewAck=True)
    with Queue(world, "not-renewed", {"share.renew.acknowledge.enable": "false"}) as queue:
        yield "renewal is switched off", queue.holder().ask((0, 2, RENEW), **renewing)


def lending(world: Any, v: int) -> Case:
    with Queue(world, "lent") as queue:
        one, other = queue.session(), queue.session()
        yield "first", one.take()
        yield "all records are lent", other.fetch()
        yield "still nothing", other.fetch(topics=[])
        queue.write()
        yield "the session remembers its partitions", other.take(topics=[])
        queue.write()
        queue.write()
        yield "a record limit ends at a batch", one.take(maxRecords=2, batchSize=2)
        yield "a forgotten partition", one.fetch(topics=[], forgottenTopicsData=[{"topicId": queue.id, "partitions": [0]}])
        yield "a byte limit allows one batch", one.take(maxBytes=1)
        other.disconnect()
        yield "a closed connection releases its records", one.take()
        yield "a closed connection ends its session", other.fetch()
        if v >= 2:
            queue.write()
            yield "a strict record limit", one.take(maxRecords=2, batchSize=2, shareAcquireMode=1)
            yield "the rest of that batch", one.take(maxRecords=2, batchSize=2, shareAcquireMode=1)
        yield "opening a session again", one.fetch(shareSessionEpoch=OPEN)
        yield "an unknown topic", queue.session().fetch(topics=[partition(STRANGER)])
        yield "an unknown partition", queue.session().fetch(topics=[partition(queue.id, index=7)])
    with Queue(world, "window", {"share.partition.max.record.locks": "100"}) as queue:
        queue.write(97)
        one = queue.holder()
        queue.write()
        yield "a full window", one.fetch()
        one.acknowledge((0, 99, ACCEPT))
        yield "a window with room again", one.take()


def starts(world: Any) -> Case:
    with Queue(world, "latest", {"share.auto.offset.reset": "latest"}) as queue:
        one = queue.session()
        yield "latest skips old records", one.fetch(maxWaitMs=500)
        queue.write()
        yield "latest delivers new records", one.take()
    with Queue(world, "duration", {"share.auto.offset.reset": "by_duration:P10000D"}) as queue:
        yield "by duration", queue.session().take()
    with Queue(world, "trimmed") as queue:
        one = queue.holder()
        queue.write()
        queue.write()
        must(world, 21, 2, {"timeoutMs": 5000, "topics": [{"name": queue.topic, "partitions": [{"partitionIndex": 0, "offset": 6}]}]})
        yield "retention passes the start offset", Kept(until(lambda: one.fetch().answer, lambda answer: values(answer, "firstOffset")))
        yield "accepting records that retention has removed", one.acknowledge((0, 2, ACCEPT))


def isolation(world: Any) -> Case:
    """Offsets 3 to 5 are aborted, 7 to 9 committed and 11 to 13 open. The markers are left out, because clients skip them."""
    await_coordinator(world.ask)
    for level in ("read_uncommitted", "read_committed"):
        with Queue(world, level, {"share.isolation.level": level}) as queue:
            producer = Producer(world.ask, queue.group)
            for commit in (False, True):
                producer.write(queue.topic)
                producer.end(commit)
            producer.write(queue.topic)
            one = queue.session()
            answers = [one.take().answer, one.fetch().answer, one.fetch().answer]
            ranges = zip(values(answers, "firstOffset"), values(answers, "lastOffset"))
            yield level, Kept([offset for first, last in ranges for offset in range(first, last + 1) if offset not in (6, 10)])


def refusals(world: Any) -> Case:
    with Queue(world, "crowded") as queue:
        first = queue.holder()
        yield "as many sessions as allowed", Kept([queue.session().fetch().answer for _ in range(SESSIONS_MAX - 1)])
        yield "too many sessions", queue.session().fetch()
        first.acknowledge((0, 2, ACCEPT), shareSessionEpoch=CLOSE)
        world.settle()
        yield "a closed session makes room", queue.session().fetch()
    with Queue(world, "foreign") as queue:
        classic = named(world, "classic")
        stable(world, classic)
        for label, group in (("a classic group", classic), ("an unknown group", named(world, "unknown"))):
            one = queue.session()
            yield label, one.fetch(groupId=group, maxWaitMs=1000)
            one.acknowledge(groupId=group, shareSessionEpoch=CLOSE, topics=[])


def redeliveries(world: Any) -> Case:
    with Queue(world, "released", {"share.delivery.count.limit": "3"}) as queue:
        one = queue.holder()
        yield "release", one.acknowledge((0, 2, ACCEPT, RELEASE, ACCEPT))
        yield "accept after a release", one.acknowledge((1, 1, ACCEPT))
        for count in (2, 3):
            yield f"delivery {count}", one.take()
            one.acknowledge((1, 1, RELEASE))
        yield "no delivery beyond the limit", one.fetch()
    with Queue(world, "expired", {"share.record.lock.duration.ms": str(SHORTEST_LOCK_MS)}) as queue:
        one = queue.holder()
        yield "an expired lock wakes a fetch", queue.session().take()
        yield "accept after the lock has expired", one.acknowledge((0, 2, ACCEPT))


def either(world: Any, v: int) -> Case:
    yield from sessions(world)
    yield from acknowledgements(world)
    if v >= 2:
        yield from renewals(world)


def fetch(world: Any, v: int) -> Case:
    for cases in (refusals(world), either(world, v), lending(world, v), starts(world), isolation(world)):
        yield from cases


def acknowledge(world: Any, v: int) -> Case:
    yield from either(world, v)
    yield from redeliveries(world)


CASES = {FETCH: fetch, ACKNOWLEDGE: acknowledge}
