"""What is asked of the group coordinator about offsets that are committed in a transaction."""

from typing import Any

from answers.cases import ALIEN
from answers.group_cases import MEMBER, OTHER, RANGE, STRANGER, beat, commit_simply, joined, named, new_member, stable
from answers.transactions.scene import impostors, new_topic, offsets, producer, timed_out, topic_field
from answers.transactions.transactional import ENDS, Case, Json, Kept, Producer, body, until


def txn_offset_commit(world: Any, v: int) -> Case:
    """Up to version 4 the coordinator verifies that the group has been added; from 5 on it adds the group."""
    v2, topic, group = v >= 5, new_topic(world, "pending", partitions=2), named(world, "pending")
    field, first = topic_field(world, topic, v >= 6), producer(world, "committer", v2)

    def one(by: Producer = first, group: str = group, **more: Any) -> Json:
        return by.committing(group, [field], **more)

    unannounced, aside = producer(world, "unannounced", v2), named(world, "aside")
    yield "nothing added", one(unannounced, aside)
    yield "nothing added: state", unannounced.described()
    yield "nothing added: offsets", offsets(world, aside, topic)

    first.add_group(group)
    for label, other in impostors(world, first):
        yield label, one(other)
    yield "unknown topic", first.committing(group, [topic_field(world, ALIEN, v >= 6)])
    yield "unknown partition", one(indexes=[9])
    yield "no topics", first.committing(group, [])
    yield "no partitions", one(indexes=[])
    yield "refusals: state", first.described()
    yield "refusals: offsets", offsets(world, group, topic)
    yield "first", one()
    yield "first: state", first.described()
    yield "first: offsets", offsets(world, group, topic)
    yield "open, a zombie's epoch", one(first.but(epoch=0))
    yield "open, an epoch ahead", one(first.but(epoch=2))
    yield "longest metadata", one(committedMetadata="x" * 4096)
    yield "metadata too long", one(committedMetadata="x" * 4097)
    yield "negative offset", one(offset=-7)
    yield "null metadata, a leader epoch", one(offset=3, committedMetadata=None, committedLeaderEpoch=0)
    yield "known and unknown partition", one(indexes=[1, 9])
    for end, commit in ENDS.items():
        before = first.but()
        first.end(commit)
        yield f"late, after {end}", one(before, offset=100)
        yield f"late, after {end}: offsets", offsets(world, group, topic)
        first.add_group(group)
        yield f"the next after {end}", one(offset=1)
    first.but().init()
    yield "after a new producer came", one()
    yield "after a new producer came: offsets", offsets(world, group, topic)
    yield "after a timeout", one(timed_out(world, "late", topic))
    nameless = producer(world, "nameless", v2)
    nameless.add_group("")
    yield "empty group id", one(nameless, "")
    nameless.end(False)
    yield from of_members(world, v, topic, field)


def of_members(world: Any, v: int, topic: str, field: Json) -> Case:
    """KIP-447: from version 3 on a commit names the member that read the records, and the group fences it."""
    committer = producer(world, "member", v >= 5)

    def one(group: str, member: str = "", generation: int = -1, **more: Any) -> Json:
        committer.add_group(group)
        return {**committer.committing(group, [field]), "memberId": member, "generationIdOrMemberEpoch": generation, **more}

    group = named(world, "classic")
    member, generation = stable(world, group)
    yield "nobody, of a group with members", one(group)
    if v < 3:
        return
    yield "a member", one(group, member, generation)
    yield "a member without a generation", one(group, member)
    yield "a generation without a member", one(group, "", generation)
    yield "a generation ahead", one(group, member, generation + 1)
    yield "unknown member", one(group, STRANGER, generation)
    committer.end(False)
    _, latest = joined(world, group, member=member, protocols=(("roundrobin", RANGE), ("range", RANGE)))
    yield "an old generation", one(group, member, generation)
    yield "an old generation: offsets", offsets(world, group, topic)
    yield "before the sync", one(group, member, latest)
    committer.must(13, 3, {"groupId": group, "members": [{"memberId": member}]})
    yield "a member that left", one(group, member, latest)
    committer.end(True)
    yield "committed after the member left: offsets", offsets(world, group, topic)
    yield "generation of an unknown group", one(named(world, "unknown"), STRANGER, 5)
    yield "member of an unknown group", one(named(world, "unknown"), STRANGER)

    static = named(world, "static")
    member, generation = stable(world, static, groupInstanceId="one")
    yield "static", one(static, member, generation, groupInstanceId="one")
    yield "static, a stranger's id", one(static, STRANGER, generation, groupInstanceId="one")
    yield "unknown instance", one(static, member, generation, groupInstanceId="two")

    new = named(world, "new")
    epoch, _ = new_member(world, new, topic)
    yield "consumer protocol, a member", one(new, MEMBER, epoch)
    yield "consumer protocol, nobody", one(new)
    yield "consumer protocol, an epoch before its assignment", one(new, MEMBER, epoch - 1)
    yield "consumer protocol, an epoch ahead", one(new, MEMBER, epoch + 1)
    yield "consumer protocol, unknown member", one(new, OTHER, epoch)
    more = beat(new, [topic, new_topic(world, "subscribed")], epoch=epoch, rebalanceTimeoutMs=-1, topicPartitions=None)
    latest = until(lambda: committer.must(68, 1, more), lambda answer: answer["memberEpoch"] > epoch)["memberEpoch"]
    yield "consumer protocol, an old epoch in which it had the partition", one(new, MEMBER, epoch)
    committer.must(68, 1, beat(new, None, epoch=-1, rebalanceTimeoutMs=-1, topicPartitions=None))
    yield "consumer protocol, a member that left", one(new, MEMBER, latest)


def offset_fetch(world: Any, v: int) -> Case:
    topic, group = new_topic(world, "unstable", partitions=3), named(world, "unstable")
    first, second = producer(world, "first"), producer(world, "second", v2=True)

    def all_of(state: str, group: str = group) -> Case:
        asked: dict[str, Any] = {"named": [{"name": topic, "partitionIndexes": [0, 1, 2]}], **({"all": None} if v >= 2 else {})}
        for label, topics in asked.items():
            for is_stable in (False, True)[:2 if v >= 7 else 1]:
                one = {"groupId": group, "topics": topics}
                yield f"{state}, {label}{', stable' * is_stable}", {**({"groups": [one]} if v >= 8 else one), "requireStable": is_stable}

    commit_simply(world, group, topic, 0, 1)
    commit_simply(world, group, topic, 2, 1)
    for end, commit in reversed(ENDS.items()):
        first.commit_offset(group, topic, 0, 10)
        first.commit_offset(group, topic, 1, 11)
        yield from all_of(f"pending before {end}")
        first.end(commit)
        yield from all_of(f"after {end}")
    # Of two commits the one that is later in the log holds, whichever transaction ends first.
    first.commit_offset(group, topic, 0, 20)
    commit_simply(world, group, topic, 0, 21)
    first.commit_offset(group, topic, 1, 22)
    second.commit_offset(group, topic, 1, 23)
    second.end(True)
    yield from all_of("pending and overtaken")
    first.end(True)
    yield from all_of("committed and overtaken")
    fresh = named(world, "fresh")
    second.commit_offset(fresh, topic)
    yield from all_of("pending alone", fresh)


def delete_offsets(world: Any, v: int) -> Case:
    topic, group, first = new_topic(world, "withdrawn", partitions=2), named(world, "withdrawn"), producer(world, "first")
    first.commit_offset(group, topic, 0)
    first.commit_offset(group, topic, 1)
    yield "pending", {"groupId": group, "topics": [{"name": topic, "partitions": [{"partitionIndex": 0}]}]}
    yield "pending: offsets", offsets(world, group, topic)
    first.end(True)
    yield "pending: offsets after the commit", offsets(world, group, topic)


def delete_groups(world: Any, v: int) -> Case:
    topic, group, first = new_topic(world, "dissolved", partitions=2), named(world, "dissolved"), producer(world, "first")
    first.commit_offset(group, topic)
    yield "with pending offsets: state before", Kept(body(world.ask(15, 5, {"groups": [group]}))["groups"])
    yield "with pending offsets", {"groupsNames": [group]}
    yield "with pending offsets: offsets", offsets(world, group, topic)
    first.end(True)
    yield "with pending offsets: offsets after the commit", offsets(world, group, topic)


CASES = {28: txn_offset_commit, 9: offset_fetch, 47: delete_offsets, 42: delete_groups}
