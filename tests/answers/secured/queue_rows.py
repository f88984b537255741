"""The rows of the APIs of share groups. Every principal of the table sends each request."""

from typing import Any

from answers.queues import requests
from answers.queues.requests import ACCEPT, ALTER_OFFSETS, CLOSE, DESCRIBE_OFFSETS, FETCH, HEARTBEAT, OPEN
from answers.secured.group_rows import MISSING
from answers.secured.people import PEOPLE, Json
from answers.secured.stage import Stage, codes, values
from answers.secured.topic_rows import FOUR, HIDDEN, SEEN

#: Share groups with one member, and the topics that it reads.
QUEUES = {"seen-queue": [SEEN], "seen-queue-with-a-secret": [SEEN, HIDDEN], "hidden-queue": [SEEN]}


def prepare(stage: Stage) -> None:
    for group, topics in QUEUES.items():
        stage.must(ALTER_OFFSETS, 0, requests.alter_offsets(group, *topics))
        stage.until(HEARTBEAT, 1, requests.heartbeat(group, topics), lambda answer: len(values(answer, "topicId")) == len(topics))


def own_groups(stage: Stage) -> list[str]:
    """An empty share group for each principal, with the start offset 1 in both topics."""
    groups = [stage.own("seen-queue", number) for number in range(len(PEOPLE))]
    for group in groups:
        stage.must(ALTER_OFFSETS, 0, requests.alter_offsets(group, SEEN, HIDDEN))
    return groups


def start_offsets(stage: Stage, group: str) -> Json:
    answer = stage.must(DESCRIBE_OFFSETS, 0, requests.describe_offsets(group))
    return {topic["topicName"]: values(topic, "startOffset") for topic in answer["groups"][0]["topics"]}


def by_topic(answer: Json) -> Json:
    """The error codes of an answer to ShareFetch or ShareAcknowledge, and whether it holds records."""
    return {"errorCode": answer["errorCode"], "topics": [
        {"topicId": topic["topicId"], **codes(topic), "acknowledged": values(topic, "acknowledgeErrorCode"),
         "has records": any(values(topic, "recordsSizeInBytes"))} for topic in answer["responses"]]}


def heartbeat(stage: Stage, v: int) -> None:
    for name in FOUR:
        stage.everybody(f"subscribes {name}", lambda n: requests.heartbeat(stage.own(f"seen-{name}", n), [SEEN, name]), codes)
    stage.everybody("a hidden group", lambda n: requests.heartbeat(stage.own("hidden-joined", n), [SEEN]), codes)
    stage.everybody("a stranger who names no topics", requests.heartbeat("seen-queue-with-a-secret", member=9, epoch=1), codes)


def describe(stage: Stage, v: int) -> None:
    def told(answer: Json) -> list[Json]:
        return [{**{key: group[key] for key in ("groupId", "errorCode", "groupState", "authorizedOperations")},
                 "topics": values(group, "topicName"), "subscribed": values(group, "subscribedTopicNames")} for group in answer["groups"]]

    stage.everybody("groups", {"groupIds": [*QUEUES, *MISSING], "includeAuthorizedOperations": True}, told)


def consume(stage: Stage, v: int) -> None:
    """Each principal tries to fetch from each topic, and then to accept one record with the API that is being compared."""
    groups = own_groups(stage)
    accepting = requests.fetch if stage.key == FETCH else requests.acknowledge
    # With an authorizer, Kafka fails with UNKNOWN_SERVER_ERROR on an unknown topic id, so tests/answers/queues has that case.
    for member, label in enumerate([SEEN, HIDDEN]):
        id = stage.ids[label]
        for group, who in zip(groups, PEOPLE):
            fetched = stage.ask(FETCH, v, requests.fetch(group, member, OPEN, [requests.partition(id)], wait_ms=4000), who)
            stage.note(f"fetches {label}", by_topic(fetched), who)
            stage.one(f"accepts {label}", accepting(group, member, CLOSE, [requests.partition(id, (2, 2, ACCEPT))]), who, by_topic)
    stage.everybody("a hidden group", accepting("hidden-queue", 0, 1, []), by_topic)


def describe_offsets(stage: Stage, v: int) -> None:
    def told(answer: Json) -> list[Any]:
        """The lag depends on what other rows have written."""
        return [{"errorCode": group["errorCode"], "topics": [
            {"topicName": topic["topicName"], "topicId": topic["topicId"], **codes(topic), "startOffset": values(topic, "startOffset"),
             "has a lag": any(lag >= 0 for lag in values(topic, "lag"))} for topic in group["topics"]]} for group in answer["groups"]]

    for group in ("seen-queue-with-a-secret", "hidden-queue"):
        stage.everybody(f"all of {group}", requests.describe_offsets(group), told)
        stage.everybody(f"named of {group}", requests.describe_offsets(group, {name: [0] for name in FOUR}), told)


def alter_offsets(stage: Stage, v: int) -> None:
    groups = own_groups(stage)
    stage.everybody("offsets", lambda n: requests.alter_offsets(groups[n], *FOUR, offset=2))
    stage.each("left", lambda n: start_offsets(stage, groups[n]))
    stage.everybody("a hidden group", requests.alter_offsets("hidden-queue", SEEN))


def delete_offsets(stage: Stage, v: int) -> None:
    groups = own_groups(stage)
    stage.everybody("offsets", lambda n: requests.delete_offsets(groups[n], *FOUR))
    stage.each("left", lambda n: start_offsets(stage, groups[n]))
    stage.everybody("a hidden group", requests.delete_offsets("hidden-queue", SEEN))


ROWS = {HEARTBEAT: heartbeat, requests.DESCRIBE: describe, FETCH: consume, requests.ACKNOWLEDGE: consume, DESCRIBE_OFFSETS: describe_offsets,
        ALTER_OFFSETS: alter_offsets, requests.DELETE_OFFSETS: delete_offsets}
