"""The membership, offsets and settings of share groups, and share groups in the APIs of other groups."""

from typing import Any

from answers.cases import ALIEN as NO_TOPIC
from answers.group_cases import ALIEN, beat, commit_simply, join_request, named, new_member, stable
from answers.queues import requests
from answers.queues.requests import ACCEPT, CLOSE, GROUP_RESOURCE, alter_offsets, delete_offsets, describe_offsets, heartbeat
from answers.queues.scene import MEMBERS_MAX, Queue, must
from answers.secured.group_rows import commit_request
from answers.transactions.transactional import Case, Kept

#: For each setting of a group, a valid value and then invalid ones.
SETTINGS = {
    "share.record.lock.duration.ms": ["20000", "999", "60001", "soon"],
    "share.delivery.count.limit": ["10", "1", "11"],
    "share.partition.max.record.locks": ["4000", "99", "4001"],
    "share.session.timeout.ms": ["50000", "44999", "60001"],
    "share.heartbeat.interval.ms": ["6000", "4999", "15001"],
    "share.auto.offset.reset": ["by_duration:PT1H", "none", "by_duration", "by_duration:-PT1H", "by_duration:1h"],
    "share.isolation.level": ["read_committed", "serializable"],
    "share.renew.acknowledge.enable": ["false", "maybe"],
    "errors.deadletterqueue.topic.name": ["dlq.jobs", "__internal"],
    "errors.deadletterqueue.copy.record.enable": ["true", "maybe"],
}


def other_kinds(world: Any, topic: str) -> dict[str, str]:
    """Group ids that no share group can have."""
    classic, consumer, simple = (named(world, label) for label in ("classic", "consumer", "simple"))
    stable(world, classic)
    new_member(world, consumer, topic)
    commit_simply(world, simple, topic)
    return {"a classic group": classic, "a consumer group": consumer, "a group with offsets alone": simple, "empty group id": ""}


def heartbeats(world: Any, v: int) -> Case:
    queue = Queue(world, "beating", partitions=2)
    group, topics = queue.group, [queue.topic]
    yield "the assignment", Kept(queue.assigned)
    yield "nothing new", heartbeat(group, epoch=queue.epoch)
    yield "a full request", heartbeat(group, topics, epoch=queue.epoch)
    yield "a future epoch", heartbeat(group, epoch=queue.epoch + 9)
    yield "epoch -2", heartbeat(group, epoch=-2)
    yield "an unknown member", heartbeat(group, member=9, epoch=1)
    yield "an unknown member leaves", heartbeat(group, member=9, epoch=CLOSE)
    yield "an unknown group", heartbeat(ALIEN, epoch=1)
    yield "leaving an unknown group", heartbeat(ALIEN, epoch=CLOSE)
    yield "empty member id", heartbeat(group, topics, memberId="")
    yield "empty rack", heartbeat(group, topics, rackId="")
    yield "joining with null topics", heartbeat(group, None, member=1)
    yield "joining with no topics", heartbeat(group, [], member=1)
    yield "an unknown topic", heartbeat(named(world, "waiting"), [NO_TOPIC])
    stale = queue.epoch
    for member in range(1, MEMBERS_MAX):
        must(world, requests.HEARTBEAT, v, heartbeat(group, topics, member))
        previous = queue.epoch
        queue.beat()
    yield "too many members", heartbeat(group, topics, MEMBERS_MAX)
    yield "a stale epoch", heartbeat(group, epoch=stale)
    yield "the previous epoch", Kept(world.ask(requests.HEARTBEAT, v, heartbeat(group, epoch=previous))["response"]["errorCode"])
    yield "leaving", heartbeat(group, epoch=CLOSE)
    yield "after leaving", heartbeat(group, epoch=queue.epoch)
    for label, other in other_kinds(world, queue.topic).items():
        yield label, heartbeat(other, topics)


def describe(world: Any, v: int) -> Case:
    queue = Queue(world, "described", partitions=2)
    yield "stable", {"groupIds": [queue.group]}
    yield "with operations", {"groupIds": [queue.group], "includeAuthorizedOperations": True}
    yield "none", {"groupIds": []}
    for label, other in {**other_kinds(world, queue.topic), "unknown": ALIEN}.items():
        yield label, {"groupIds": [other]}
    yield from in_other_apis(world, queue, "with a member")
    queue.leave()
    yield "empty", {"groupIds": [queue.group]}
    yield from in_other_apis(world, queue, "when empty")
    yield "deleted", {"groupIds": [queue.group]}
    yield "deleted: offsets", queue.offsets()
    yield from settings(world)


def in_other_apis(world: Any, queue: Queue, when: str) -> Case:
    group = queue.group
    for label, version, filters in (("version 0", 0, {}), ("all", 5, {}), ("share", 5, {"typesFilter": ["Share"]}),
                                    ("consumer", 5, {"typesFilter": ["consumer", "classic"]}), ("stable", 4, {"statesFilter": ["Stable"]})):
        yield f"ListGroups {label}, {when}", Kept([one for one in must(world, 16, version, filters)["groups"] if one["groupId"] == group])
    for label, key, version, request in (
            ("JoinGroup", 11, 7, join_request(group)),
            ("Heartbeat", 12, 4, {"groupId": group, "generationId": 1, "memberId": requests.member_id(0)}),
            ("ConsumerGroupHeartbeat", 68, 1, beat(group, [queue.topic])),
            ("DescribeGroups 5", 15, 5, {"groups": [group]}),
            ("DescribeGroups 6", 15, 6, {"groups": [group]}),
            ("ConsumerGroupDescribe", 69, 1, {"groupIds": [group]}),
            ("OffsetCommit", 8, 9, commit_request(group, [{"name": queue.topic}])),
            ("OffsetFetch", 9, 9, {"groups": [{"groupId": group, "topics": None}]}),
            ("OffsetDelete", 47, 0, {"groupId": group, "topics": [{"name": queue.topic, "partitions": [{"partitionIndex": 0}]}]}),
            ("DeleteGroups", 42, 2, {"groupsNames": [group]})):
        yield f"{label}, {when}", Kept(world.ask(key, version, request))


def settings(world: Any) -> Case:
    def described() -> Kept:
        world.settle()
        found = must(world, 32, 4, {"resources": [{"resourceType": GROUP_RESOURCE, "resourceName": group, "configurationKeys": list(SETTINGS)}]})
        return Kept({one["name"]: {"value": one["value"], "type": one["configType"]} for one in found["results"][0]["configs"]})

    group = named(world, "configured")
    yield "default settings", described()
    for key, values in SETTINGS.items():
        for value in values:
            yield f"{key}={value}", Kept(world.ask(44, 1, requests.configure(group, {key: value})))
    yield "changed settings", described()


def offsets(world: Any, v: int) -> Case:
    with Queue(world, "offsets", partitions=2) as queue:
        group, topic = queue.group, queue.topic
        yield "before the first fetch", describe_offsets(group)
        queue.holder().acknowledge((1, 1, ACCEPT))
        second = queue.session()
        second.take(topics=[requests.partition(queue.id, index=1)])
        second.acknowledge(topics=[requests.partition(queue.id, (0, 1, ACCEPT), index=1)])
        yield "all", describe_offsets(group)
        yield "one partition", describe_offsets(group, {topic: [0]})
        yield "no topics", describe_offsets(group, {})
        yield "no groups", {"groups": []}
        yield "an unknown partition", describe_offsets(group, {topic: [7]})
        yield "an unknown topic", describe_offsets(group, {NO_TOPIC: [0]})
        yield "a topic that the group does not read", describe_offsets(group, {world.topic("unread"): [0]})
        for label, other in {**other_kinds(world, topic), "an unknown group": ALIEN}.items():
            yield f"{label}, all", describe_offsets(other)
            yield f"{label}, one partition", describe_offsets(other, {topic: [0]})


def alter(world: Any, v: int) -> Case:
    with Queue(world, "altered") as queue:
        group, topic = queue.group, queue.topic
        queue.holder().acknowledge((0, 2, ACCEPT))
        yield "with a member", alter_offsets(group, topic)
        queue.leave()
        yield "empty", alter_offsets(group, topic)
        yield "empty: offsets", queue.offsets()
        yield "an unknown topic", alter_offsets(group, NO_TOPIC)
        yield "an unknown partition", alter_offsets(group, topic, index=7)
        yield "no topics", alter_offsets(group)
        yield "accepted records come again", queue.session().take()
        fresh = named(world, "fresh")
        yield "a new group", alter_offsets(fresh, topic, NO_TOPIC)
        yield "a new group: offsets", Kept(world.ask(requests.DESCRIBE_OFFSETS, 1, describe_offsets(fresh)))
        for label, other in other_kinds(world, topic).items():
            yield label, alter_offsets(other, topic)


def delete(world: Any, v: int) -> Case:
    queue = Queue(world, "deleted")
    group, topic = queue.group, queue.topic
    queue.holder().acknowledge((0, 2, ACCEPT))
    yield "with a member", delete_offsets(group, topic)
    queue.leave()
    yield "an unknown topic", delete_offsets(group, NO_TOPIC)
    yield "a topic that the group does not read", delete_offsets(group, world.topic("unread"))
    yield "no topics", delete_offsets(group)
    yield "empty", delete_offsets(group, topic)
    yield "empty: offsets", queue.offsets()
    yield "twice", delete_offsets(group, topic)
    for label, other in {**other_kinds(world, topic), "an unknown group": ALIEN}.items():
        yield label, delete_offsets(other, topic)


CASES = {requests.HEARTBEAT: heartbeats, requests.DESCRIBE: describe, requests.DESCRIBE_OFFSETS: offsets, requests.ALTER_OFFSETS: alter,
         requests.DELETE_OFFSETS: delete}
