"""How ACLs are read, and that an answer follows the ACLs of the moment: a user for each case.

What a user may do to a topic is told by the field of authorized operations, which Kafka also fills where nothing is allowed.
"""

import time

from answers.group_cases import beat
from answers.secured.group_rows import assigned
from answers.secured.people import ADMIN, CLUSTER, DENY, GROUP, PREFIXED, TOPIC, Json, acl
from answers.secured.stage import Stage, codes, values
from answers.secured.topic_rows import HIDDEN, SEEN, fetch_request, fetched, of_the_stage, offsets_request
from lab.batch import batch

TOPICS = ["rule", "rule-a", "rule-a-b", "rule-b", "Rule-a", "rule-all"]
HERE, THERE = "127.0.0.1", "127.0.0.2"
#: A second super user.
ROOT = "root"


def deny(user: str, operation: str, kind: int, name: str | None = None, **more: str) -> Json:
    return {**acl(user, operation, kind, name, permission=DENY), **more}


def prefixed(binding: Json) -> Json:
    return {**binding, "resourcePatternType": PREFIXED}


#: Each user's ACLs; the principal is filled in.
USERS: dict[str, list[Json]] = {
    "literal": [acl("", "Read", TOPIC, "rule-a")],
    "prefix": [prefixed(acl("", "Read", TOPIC, "rule-a"))],
    "prefixes": [prefixed(acl("", operation, TOPIC, name)) for operation, name in (
        ("Read", "r"), ("Write", "rule-"), ("Delete", "rule-a-"), ("Alter", "rule-a-a"), ("Create", "rule-aa"))],
    "star-as-prefix": [prefixed(acl("", "Read", TOPIC, "*"))],
    "star-in-a-name": [acl("", "Read", TOPIC, "rule*")],
    "other-type": [acl("", "All", GROUP, "rule-a")],
    "allowed-and-denied": [acl("", "Read", TOPIC, "rule-a"), deny("", "Read", TOPIC, "rule-a")],
    "denied-by-prefix": [acl("", "All", TOPIC, "rule-a-b"), acl("", "All", TOPIC, "rule"), prefixed(deny("", "Write", TOPIC, "rule-"))],
    "denied-by-name": [prefixed(acl("", "All", TOPIC, "rule")), deny("", "All", TOPIC, "rule-a")],
    "denied-by-star": [acl("", "All", TOPIC, "rule-a"), deny("", "Write", TOPIC)],
    "describe-denied": [acl("", "Write", TOPIC), deny("", "Describe", TOPIC, "rule-a")],
    "read-denied": [acl("", "Describe", TOPIC), deny("", "Read", TOPIC)],
    "alter-configs-denied": [acl("", "DescribeConfigs", TOPIC), acl("", "Describe", TOPIC), deny("", "AlterConfigs", TOPIC)],
    "from-here": [acl("", "Read", TOPIC, host=HERE), acl("", "Write", TOPIC, "rule-a", host=THERE)],
    "not-from-there": [acl("", "All", TOPIC), deny("", "All", TOPIC, host=THERE)],
    "host-by-name": [acl("", "Read", TOPIC, host="localhost")],
    "from-a-network": [acl("", "Read", TOPIC, host="127.0.0.2/31"), acl("", "Write", TOPIC, host="127.0.0.0/8")],
    "not-from-a-network": [acl("", "All", TOPIC), deny("", "Write", TOPIC, host="127.0.0.0/31")],
    "denied-what-all-may": [deny("", "Read", TOPIC, "rule-all")],
    "allowed-what-none-may": [acl("", "Alter", TOPIC, "rule-all")],
    ROOT: [deny("", "All", TOPIC), deny("", "All", CLUSTER)],
    # For InitProducerId, which asks whether there is any topic that the user may write.
    "writes-one": [acl("", "Write", TOPIC, "no-such-topic")],
    "writes-a-prefix": [prefixed(acl("", "Write", TOPIC, "w"))],
    "writes-what-is-denied": [acl("", "Write", TOPIC, "w"), deny("", "Write", TOPIC, "w")],
    "writes-under-a-denied-prefix": [acl("", "Write", TOPIC, "www"), prefixed(acl("", "Write", TOPIC, "ww")),
                                     prefixed(deny("", "All", TOPIC, "w"))],
    "writes-a-prefix-but-its-name": [prefixed(acl("", "Write", TOPIC, "w")), deny("", "Write", TOPIC, "w")],
    "writes-above-a-denied-prefix": [prefixed(acl("", "Write", TOPIC, "w")), prefixed(deny("", "Write", TOPIC, "ww"))],
    "writes-all-but-a-prefix": [acl("", "Write", TOPIC), prefixed(deny("", "Write", TOPIC, "w"))],
    "writes-but-not-idempotent": [acl("", "Write", TOPIC, "w"), deny("", "IdempotentWrite", CLUSTER)],
}
FOR_ALL = [acl("*", "Read", TOPIC, "rule-all"), deny("*", "Alter", TOPIC, "rule-all"),
           {**acl("", "Write", TOPIC, "rule-b"), "principal": "Group:literal"},
           {**acl("", "Delete", TOPIC, "rule-b"), "principal": "Group:*"},
           {**acl("", "Alter", TOPIC, "rule-b"), "principal": "user:literal"}, acl("LITERAL", "Create", TOPIC, "rule-b")]
NAMES = [*USERS, "reader", "thief"]


def may(stage: Stage, label: str, who: str) -> None:
    stage.key, stage.version = 3, 10
    request = {"topics": [{"name": name} for name in TOPICS], "allowAutoTopicCreation": False,
               "includeTopicAuthorizedOperations": True, "includeClusterAuthorizedOperations": True}
    stage.one(label, request, who, lambda answer: {"cluster": answer["clusterAuthorizedOperations"], **{
        topic["name"]: f"{topic['errorCode']} {topic['topicAuthorizedOperations']:b}" for topic in answer["topics"]}})
    stage.one(f"{label}, listed", {"topics": None}, who, lambda answer: [name for name in values(answer, "name") if name in TOPICS])
    stage.key, stage.version = 22, 4
    stage.one(label, {"transactionalId": None, "transactionTimeoutMs": 60_000}, who, codes)


def everybody_may(stage: Stage, label: str) -> None:
    for user, acls in USERS.items():
        may(stage, label, user)
        if any(one["host"] != "*" for one in acls):
            may(stage, label, f"{user}@{THERE}")


def patterns(stage: Stage) -> None:
    stage.create(TOPICS)
    acls = FOR_ALL + [{**one, "principal": f"User:{user}"} for user, held in USERS.items() for one in held]
    stage.grant(acls)
    everybody_may(stage, "rules")
    stage.revoke(acls)
    everybody_may(stage, "rules revoked")


def open_by_default(stage: Stage) -> None:
    """With `allow.everyone.if.no.acl.found`: an ACL of anybody, for any operation, closes the resources that it is about."""
    stage.create(TOPICS)
    stage.must(22, 4, {"transactionalId": None, "transactionTimeoutMs": 60_000})
    steps = {
        "no ACL": [],
        "a name": [acl("literal", "Read", TOPIC, "rule-a")],
        "a prefix": [prefixed(acl("literal", "Read", TOPIC, "rule-a"))],
        "a denial": [deny("literal", "Write", TOPIC, "rule-a")],
        "another host": [acl("literal", "Read", TOPIC, "rule-a", host=THERE)],
        "another type": [acl("literal", "Read", GROUP)],
        "the wildcard": [acl("literal", "Read", TOPIC)],
        "the cluster": [acl("literal", "Describe", CLUSTER)],
        "the cluster and the wildcard": [acl("literal", "Describe", CLUSTER), acl("literal", "Read", TOPIC)],
        "the cluster and all writes denied": [acl("literal", "Describe", CLUSTER), deny("literal", "Write", TOPIC)],
    }
    for label, acls in steps.items():
        stage.grant(acls)
        for user in ("literal", "prefix", ROOT):
            may(stage, f"open by default, {label}", user)
        stage.revoke(acls)


def sessions(stage: Stage, v: int) -> None:
    """A fetch session holds no rights: neither those of its beginning nor those of its owner."""
    reads = [acl("reader", "Read", TOPIC, name) for name in (SEEN, HIDDEN)]
    stage.grant(reads[:1])
    first = {**fetch_request(stage, v, [SEEN, HIDDEN], strangers=False), "sessionId": 0, "sessionEpoch": 0}
    session = stage.one("a session", first, "reader", fetched)["sessionId"]
    later = {**first, "topics": [], "sessionId": session}
    stage.one("in the session", {**later, "sessionEpoch": 1}, "reader", fetched)
    stage.grant(reads[1:])
    stage.revoke(reads[:1])
    stage.one("in the session, with other ACLs", {**later, "sessionEpoch": 2}, "reader", fetched)
    stage.one("in another's session", {**later, "sessionEpoch": 3}, "thief", fetched)
    stage.ask(1, v, {**later, "sessionEpoch": -1}, "thief")
    stage.one("after another has closed it", {**later, "sessionEpoch": 3}, "reader", lambda answer: {"errorCode": answer["errorCode"]})
    stage.revoke(reads)


def waiting_fetch(stage: Stage) -> None:
    """Records that come after an ACL was taken back, while a fetch waits for them."""
    stage.key, stage.version = 1, 12
    stage.create(["awaited"])
    reads = [acl("reader", "Read", TOPIC, "awaited")]
    stage.grant(reads)
    request = fetch_request(stage, 12, ["awaited"])
    stage.until(1, 12, request, lambda answer: not any(values(answer, "errorCode")), "reader")
    line = {"connection": "reader", "api": 1, "version": 12, "request": {**request, "minBytes": 1, "maxWaitMs": 30_000}}
    stage.world.send({**line, "silent": True})
    time.sleep(0.3)
    stage.revoke(reads)
    stage.must(0, 11, {"acks": -1, "timeoutMs": 3000, "topicData": [
        {"name": "awaited", "partitionData": [{"index": 0, "records": batch()}]}]})
    stage.note("revoked while it waits", fetched(stage.world.send({**line, "sent": True})["response"]), "reader")


def subscriptions(stage: Stage) -> None:
    """A regular expression finds the topics that its subscriber may describe."""
    stage.key, stage.version = 68, 1
    for who, count in (("some", 1), ("group-Read_topic-Describe", 2), (ADMIN, 2)):
        owned = assigned(stage, beat(f"seen-regex-of-{who}", None, subscribedTopicRegex="(seen|hidden)-topic"), count, who)
        stage.note("assigned by a regular expression", owned, who)


def same_connection(stage: Stage) -> None:
    """Nothing that was decided for a connection outlives the ACL."""
    reads = [acl("reader", "Read", TOPIC, SEEN)]
    for label, change in (("granted", stage.grant), ("revoked", stage.revoke)):
        change(reads)
        stage.key, stage.version = 3, 12
        stage.one(label, {"topics": None}, "reader", lambda answer: values(of_the_stage(answer), "name"))
        stage.key, stage.version = 2, 7
        stage.one(label, offsets_request([SEEN]), "reader", codes)
