"""The rows of the APIs that are about groups: each request is sent by every principal of the table."""

from typing import Any

from answers.group_cases import MEMBER, SHARE, beat, join_request
from answers.secured.people import PEOPLE, Json
from answers.secured.stage import Stage, codes, values
from answers.secured.topic_rows import FOUR, HIDDEN, SEEN, by_id

#: Groups with one classic member, with offsets of both topics alone, and with one member of the consumer protocol.
BUSY, IDLE = ["seen-busy", "hidden-busy"], ["seen-idle", "hidden-idle"]
NEW = {"seen-new": [SEEN], "seen-new-with-a-secret": [SEEN, HIDDEN], "hidden-new": [SEEN]}
MISSING = ["seen-missing", "hidden-missing"]
#: Members stay without heartbeats for as long as a run takes.
SESSION_MS = 1_800_000
#: The id of each classic member.
members: dict[str, str] = {}


def commit_request(group: str, topics: list[Json]) -> Json:
    return {"groupId": group, "generationIdOrMemberEpoch": -1, "memberId": "", "topics": [
        {**topic, "partitions": [{"partitionIndex": 0, "committedOffset": 2, "committedMetadata": "m"}]} for topic in topics]}


def commit(stage: Stage, group: str) -> None:
    stage.must(8, 7, commit_request(group, [{"name": SEEN}, {"name": HIDDEN}]))


def assigned(stage: Stage, first: Json, count: int, who: str) -> list[Json]:
    """Joins with the consumer protocol, waits for partitions of so many topics at least, and takes them."""
    answer = stage.ask(68, 1, first, who)

    def again(owned: list[Json] | None) -> Json:
        request: Json = beat(first["groupId"], None, epoch=answer["memberEpoch"], rebalanceTimeoutMs=-1, topicPartitions=owned)
        return request

    def has_enough(latest: Json) -> bool:
        assert latest["errorCode"] == 0, latest
        answer.update(latest)
        request.update(again(None))
        return len(values(latest, "topicId")) >= count

    request = again(None)
    if not has_enough(answer):
        stage.until(68, 1, request, has_enough, who)
    owned: list[Json] = answer["assignment"]["topicPartitions"]
    stage.ask(68, 1, again(owned), who)
    return owned


def prepare(stage: Stage) -> None:
    stage.must(10, 3, {"key": "any", "keyType": 0})
    stage.must(16, 0, {})
    for group in IDLE:
        commit(stage, group)
    for group in BUSY:
        members[group] = stage.must(11, 3, join_request(group, sessionTimeoutMs=SESSION_MS))["memberId"]
        stage.must(14, 3, {**member_of(group), "assignments": [{"memberId": members[group], "assignment": SHARE}]})
    for group, topics in NEW.items():
        assigned(stage, beat(group, topics), len(topics), "admin")


def member_of(group: str) -> Json:
    return {"groupId": group, "generationId": 1, "memberId": members.get(group, "stranger")}


def find_coordinator(stage: Stage, v: int) -> None:
    def request(keys: list[str], kind: int) -> Json:
        return {**({"keyType": kind} if v else {}), **({"coordinatorKeys": keys} if v >= 4 else {"key": keys[0]})}

    for keys in [BUSY + MISSING] if v >= 4 else [[key] for key in BUSY]:
        stage.everybody(f"group {keys[0]}", request(keys, 0))
        if v:
            stage.everybody(f"transaction {keys[0]}", request(keys, 1))


def join_group(stage: Stage, v: int) -> None:
    stage.everybody("first", lambda n: join_request(stage.own("seen-joined", n)))
    for group in BUSY + MISSING[1:]:
        stage.everybody(f"a stranger in {group}", join_request(group, "stranger"))
    stage.everybody("empty group id", join_request(""))


def sync_group(stage: Stage, v: int) -> None:
    typed = {"protocolType": "consumer", "protocolName": "range"} if v >= 5 else {}
    for group in BUSY + MISSING[1:]:
        stage.everybody(group, {**member_of(group), **typed})


def heartbeat(stage: Stage, v: int) -> None:
    for group in BUSY + MISSING[1:]:
        stage.everybody(group, member_of(group))


def leave_group(stage: Stage, v: int) -> None:
    for group in BUSY + MISSING[1:]:
        stage.everybody(group, {"groupId": group, **({"members": [{"memberId": "stranger"}]} if v >= 3 else {"memberId": "stranger"})})


def offset_commit(stage: Stage, v: int) -> None:
    topics = by_id(stage, FOUR) if v >= 10 else [{"name": name} for name in FOUR]
    for group in IDLE:
        stage.everybody(group, commit_request(group, topics))
    stage.everybody("a group with a member", commit_request(BUSY[0], topics))


def offset_fetch(stage: Stage, v: int) -> None:
    named = [{**topic, "partitionIndexes": [0]} for topic in (by_id(stage, FOUR) if v >= 10 else [{"name": name} for name in FOUR])]
    for label, topics in (("named", named), ("all", None))[:2 if v >= 2 else 1]:
        if v >= 8:
            stage.everybody(label, {"groups": [{"groupId": group, "topics": topics} for group in IDLE + MISSING[1:]]})
        for group in IDLE if v < 8 else ():
            stage.everybody(f"{label} of {group}", {"groupId": group, "topics": topics})


def offset_delete(stage: Stage, v: int) -> None:
    def request(group: str) -> Json:
        return {"groupId": group, "topics": [{"name": name, "partitions": [{"partitionIndex": 0}]} for name in FOUR]}

    def left(number: int) -> list[Any]:
        return values(stage.ask(9, 7, {"groupId": stage.own("seen-trimmed", number), "topics": None}), "name")

    for number in range(len(PEOPLE)):
        commit(stage, stage.own("seen-trimmed", number))
    stage.everybody("offsets", lambda n: request(stage.own("seen-trimmed", n)))
    stage.each("left", left)
    for group in MISSING:
        stage.everybody(group, request(group))


def list_groups(stage: Stage, v: int) -> None:
    stage.everybody("all", {}, lambda answer: {"errorCode": answer["errorCode"], "groups": [
        group for group in values(answer, "groupId") if group in [*BUSY, *IDLE, *NEW]]})


def describe_groups(stage: Stage, v: int) -> None:
    def without_members(answer: Json) -> list[Json]:
        return [{**group, "members": len(group["members"])} for group in answer["groups"]]

    stage.everybody("groups", {"groups": BUSY + MISSING}, without_members)
    if v >= 3:
        stage.everybody("operations", {"groups": BUSY + MISSING, "includeAuthorizedOperations": True}, lambda answer: [
            {key: group[key] for key in ("groupId", "errorCode", "authorizedOperations")} for group in answer["groups"]])


def delete_groups(stage: Stage, v: int) -> None:
    stage.everybody("with a member, and missing", {"groupsNames": BUSY + MISSING})
    if v in (0, 3):
        for number in range(len(PEOPLE)):
            commit(stage, stage.own("seen-doomed", number))
        stage.everybody("with offsets", lambda n: {"groupsNames": [stage.own("seen-doomed", n)]})
        there = values(stage.must(16, 0, {}), "groupId")
        stage.each("left", lambda n: stage.own("seen-doomed", n) in there)


def consumer_heartbeat(stage: Stage, v: int) -> None:
    def joined(answer: Json) -> Json:
        """Epochs, intervals and the moment of the first assignment are each broker's own."""
        return answer if answer["errorCode"] else codes(answer)

    for name in FOUR:
        stage.everybody(f"subscribes {name}", lambda n: beat(stage.own(f"seen-{name}", n), [SEEN, name]), joined)
    stage.everybody("a hidden group", lambda n: beat(stage.own("hidden-joined", n), [SEEN]), joined)
    stage.everybody("no topics at the join", beat("hidden-missing", None), joined)
    stage.everybody("a stranger who names no topics",
                    beat("seen-new-with-a-secret", None, member=MEMBER[::-1], epoch=1, rebalanceTimeoutMs=-1, topicPartitions=None), joined)
    if v:
        stage.everybody("a regular expression", lambda n: beat(stage.own("seen-regex", n), None, subscribedTopicRegex="none.*"), joined)


def consumer_describe(stage: Stage, v: int) -> None:
    def told(answer: Json) -> list[Json]:
        return [{"groupId": group["groupId"], "errorCode": group["errorCode"], "groupState": group["groupState"],
                 "authorizedOperations": group["authorizedOperations"], "topics": values(group, "topicName"),
                 "subscribed": values(group, "subscribedTopicNames")} for group in answer["groups"]]

    stage.everybody("groups", {"groupIds": [*NEW, *MISSING, *BUSY]}, told)
    stage.everybody("operations", {"groupIds": [*NEW, *MISSING], "includeAuthorizedOperations": True}, told)


ROWS = {10: find_coordinator, 16: list_groups, 15: describe_groups, 69: consumer_describe, 11: join_group, 14: sync_group,
        12: heartbeat, 13: leave_group, 8: offset_commit, 9: offset_fetch, 47: offset_delete, 42: delete_groups,
        68: consumer_heartbeat}
