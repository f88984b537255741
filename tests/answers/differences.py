"""Where ottla's answer may differ from Apache Kafka's: (API, label) or a field, and why. What is not here is a fault."""

import json
import re
from typing import Any

from answers.cases import ZERO

CASES = {
    (18, "plain"): "ottla has feature levels of its own, and of Kafka's only transaction.version",
    (0, "unknown codec"): "Kafka's UNKNOWN_SERVER_ERROR is a broker's fault; ottla says what is wrong with the batch",
    (0, "gzip that is none"): "Kafka's UNKNOWN_SERVER_ERROR is a broker's fault; ottla says what is wrong with the batch",
    (0, "sequence 0 again"): "the time of a duplicate is -1 as that of the first",
    (0, "topic twice"): "each entry of the request is answered; Kafka's answer has one for both",
    (2, "twice"): "each entry of the request is answered; Kafka's answer has one for both",
    (44, "unknown operation"): "Kafka's UNKNOWN_SERVER_ERROR is a broker's fault; the request is what is wrong",
    (44, "empty topic"): "an empty name is an invalid topic, as in every other API",
    (44, "other broker"): "the broker is not registered, and the code says so",
    (32, "broker"): "Kafka's node.id and log.dirs stood in a file here, ottla's on the command line",
    (32, "no keys"): "Kafka has configs (of remote storage, say) that ottla does not have",
    (32, "with synonyms"): "ottla also names the default that the override stands on",
    (60, "controllers"): "an error answer repeats the endpoint type that was asked for",
    (60, "unknown endpoint type"): "an error answer repeats the endpoint type that was asked for",
    (55, "plain"): "the quorum is ottla's own: it has directory ids, and no listener that Kafka could name",
    (47, "nothing is left"): "a group that has neither members nor offsets is gone at once, in Kafka after some minutes",
    (-1, "Produce 2"): "advertised for old librdkafka only, and answered with UNSUPPORTED_VERSION (docs/protocol.md)",
    (-1, "Metadata 1, array of -2"): "a negative length that is not -1 is refused everywhere",
    (-1, "Metadata 12, tag twice"): "tags must ascend, as the protocol says",
}
# The reason, and fields that ottla's answer has then. These must differ.
ZOMBIE = "a fenced producer changes nothing (C4); in Kafka its InitProducerId aborts the transaction of its successor"
NO_PRODUCER = "a transactional batch without a producer id or an epoch is invalid; Kafka appends the one and fences the other"
NO_SHARE_GROUP = "a fetch for a group that is not a share group gets a retriable error; Kafka fails with UNKNOWN_SERVER_ERROR"
NO_START = "a partition that a share group does not read has no start offset; Kafka fails, or does not answer within 5 s"
EXACTLY = {
    **{(78, label): (NO_SHARE_GROUP, {"errorCode": 3, "acquiredRecords": []}) for label in ("a classic group", "an unknown group")},
    **{(90, label): (NO_START, {"startOffset": -1}) for label in ("an unknown partition", "empty group id, one partition")},
    (90, "all"): ("the start offset includes the latest acknowledgement; Kafka's does not", {"startOffset": 2}),
    **{(22, f"a zombie's bump while open, version {version}: state"): (ZOMBIE, {"transactionState": "Ongoing", "producerEpoch": 1})
       for version in (1, 2)},
    (0, "in a transaction, no producer id"): (NO_PRODUCER, {"errorCode": 87}),
    (0, "in a transaction, no epoch"): (NO_PRODUCER, {"errorCode": 87}),
    (0, "in a transaction, first, retried"): (CASES[0, "sequence 0 again"], {"errorCode": 0, "baseOffset": 3, "logAppendTimeMs": -1}),
}
# Fields that do not matter to a client where the answer is otherwise the same.
FIELDS = {
    "errorMessage": "texts: ottla has one where Kafka has none, or null for an empty one",
    "acknowledgeErrorMessage": "ottla says why it refuses an acknowledgement, where Kafka has no text",
    "no leader": "a share partition with an error names no leader; Kafka names broker 0, to which franz-go then moves",
    "logStartOffset": "of a refused batch: ottla does not tell it",
    "abortedTransactions": "of a partition with an error: null or empty",
    "configSource": "min.insync.replicas is a dynamic default in a Kafka with ELR",
    "configs": "CreateTopics lists what the broker knows; the configs themselves are compared by DescribeConfigs",
}


def reason(case, expected, found):
    key, _, label = case.split("/", 2)
    if (int(key), label) in CASES:
        return CASES[int(key), label]
    if (int(key), label) in EXACTLY:
        why, wanted = EXACTLY[int(key), label]
        has = all(re.search(rf'"{field}": {re.escape(json.dumps(value))}[,}}]', json.dumps(found)) for field, value in wanted.items())
        return why if has else None
    fields = {field for field in differing(expected, found)}
    if fields and fields <= set(FIELDS):
        return "; ".join(FIELDS[field] for field in sorted(fields))
    return None


def differing(one, other, name=""):
    """The names of the innermost fields that differ."""
    if isinstance(one, dict) and isinstance(other, dict):
        for key in {*one, *other}:
            if key in ("abortedTransactions", "logStartOffset") and not one.get("errorCode") and one.get(key) != other.get(key):
                yield f"{key} of a partition without an error"
            elif key == "currentLeader" and (one.get(key), other.get(key)) == tuple({"leaderId": n, "leaderEpoch": n} for n in (0, -1)):
                yield "no leader"
            elif key in FIELDS and key in one and key in other and one[key] != other[key]:
                yield key
            elif key not in one or key not in other:
                yield f"{name}.{key}"
            else:
                yield from differing(one[key], other[key], key)
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for left, right in zip(one, other):
            yield from differing(left, right, name)
    elif one != other:
        yield name


# Of secured/kafka.json: the reason, and the error codes that ottla's answer has then, so that no excuse covers a request that
# was let through. These must differ: some are holes that ottla closes.
FIRST = "both refuse it; ottla asks the ACLs first, Kafka looks at the request first"
NO_SUCH_CODE = "a code that can't stand there is INVALID_REQUEST; Kafka hangs up, says UNKNOWN_SERVER_ERROR, or finds nothing"
OWN_SESSION = "a fetch session is its principal's; in Kafka whoever guesses its id learns its topics, and can end it"
NO_LOGIN = "in a login, ottla answers ILLEGAL_SASL_STATE only to ApiVersions and SaslHandshake before it hangs up; Kafka does to all"
FILTER = ("resourceTypeFilter", "patternTypeFilter", "operation", "permissionType")
BINDING = ("resourceType", "resourcePatternType", "operation", "permissionType")
SECURED = {
    (1, "in another's session"): (OWN_SESSION, {70}),
    (1, "after another has closed it"): (OWN_SESSION, {0}),
    (1, "revoked while it waits"): ("a fetch that waits is judged again; Kafka hands out records that came after the ACL went", {0, 29}),
    (19, "the metadata's topic"): (FIRST, {29}),
    (33, "loggers"): (FIRST, {31}),
    (50, "named"): ("each refusal names the user that was asked for; Kafka's have empty names", {31}),
    (51, "empty password"): ("Kafka's UNKNOWN_SERVER_ERROR is a broker's fault; the credential is what is wrong", {93}),
    (36, "handshake alone"): (NO_LOGIN, {0}),
    (30, "match as a pattern"): (NO_SUCH_CODE, {42}),
    **{(29, f"{field} {code}"): (NO_SUCH_CODE, {42}) for field in FILTER for code in (0, 99)},
    **{(30, f"{field} {code}"): (NO_SUCH_CODE, {42}) for field in BINDING for code in (0, 1)},
    **{(31, f"{field} 0"): (NO_SUCH_CODE, {42}) for field in FILTER},
}


def without_denied_ids(answer: dict[str, Any]) -> dict[str, Any]:
    """An answer to AlterShareGroupOffsets that does not reveal which of the denied topics exist."""
    topics = [{"partitions": topic["partitions"], "topicId": ZERO, "topicName": topic["topicName"]}
              if topic["partitions"][0]["errorCode"] == 29 else topic for topic in answer["responses"]]
    return {**answer, "responses": sorted(topics, key=lambda topic: json.dumps(topic, sort_keys=True))}


def secured_reason(case, expected, found):
    key, _, label, _ = case.split("/")
    if (int(key), label) == (91, "offsets") and found == without_denied_ids(expected):
        return "a denied topic has no id; Kafka reveals it even to a principal who may not describe the topic"
    why, codes = SECURED.get((int(key), label), (None, None))
    if why == NO_LOGIN and found.get("step 1") != {"closed": True}:
        return None
    return why if {int(code) for code in re.findall(r'"errorCode": (-?\d+)', json.dumps(found))} == codes else None
