"""Answers without what cannot be equal in two runs, and where two of them differ."""

import json
import re
import time

from answers.cases import ZERO
from answers.world import SERVED

KIND_OF = {
    "topicId": lambda id: id if id == ZERO else "<id>", "clusterId": "<cluster>", "port": "<port>",
    "errorMessage": lambda text: "<text>" if text else text, "message": lambda text: "<text>" if text else text,
    **dict.fromkeys(("batchIndexErrorMessage", "acknowledgeErrorMessage"), lambda text: "<text>" if text else text),
    "logDir": "<dir>",
    "totalBytes": lambda n: n if n < 0 else "<bytes>", "usableBytes": lambda n: n if n < 0 else "<bytes>",
    "sessionId": lambda id: "<session>" if id else id, "documentation": lambda text: "<text>" if text else text,
    "leaderEpoch": lambda n: n, "replicaDirectoryId": lambda id: id if id == ZERO else "<id>",
    "finalizedFeaturesEpoch": "<epoch>", "logAppendTimeMs": lambda n: n if n < 0 else "<time>",
    "memberId": lambda id: member(id), "leader": lambda id: member(id),
    "clientInstanceId": lambda id: id if id == ZERO else "<id>", "subscriptionId": lambda id: "<id>" if id else id,
    **dict.fromkeys(("timestamp", "lastTimestamp", "transactionStartTimeMs"), lambda ms: "<now>" if is_recent(ms) else ms),
}
NAMES = {"name", "topic", "topicName", "resourceName", "groupId", "group", "key", "transactionalId"}
#: Kafka raises the epoch of a share group once more when the state of its partitions is ready.
SHARE_EPOCHS = {"memberEpoch", "groupEpoch", "assignmentEpoch"}
QUORUM = {"leaderEpoch", "highWatermark", "logEndOffset", "lastFetchTimestamp", "lastCaughtUpTimestamp"}


def member(id):
    """A member's id without what is random in it; the leader of a partition is a number."""
    return id if not isinstance(id, str) else re.sub(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|^[A-Za-z0-9_-]{22}$", "<id>", id)


def is_recent(ms):
    return abs(ms / 1000 - time.time()) < 3600


def normal(value, api, name="", producers=None):
    """`producers` has the transactional ids of producer ids, by which these are told apart."""
    if isinstance(value, dict):
        return {key: normal(inner, api, key, producers) for key, inner in sorted(value.items())}
    if isinstance(value, list):
        if api == 18 and name == "apiKeys":
            value = [one for one in value if one["apiKey"] in SERVED]
        return sorted((normal(one, api, "", producers) for one in value), key=lambda one: json.dumps(one, sort_keys=True))
    if api == 55 and name in QUORUM and value >= 0:
        return "<number>"
    if api in (76, 77) and name in SHARE_EPOCHS and value > 0:
        return "<epoch>"
    if name == "producerId" and value >= 0:
        return f"<producer of {normal(producers[value], api, 'name')}>" if value in (producers or ()) else "<producer>"
    if name in NAMES and isinstance(value, str):
        # The version at the end: answers of several versions are kept as one where they are equal.
        return re.sub(r"(-\d+)+$|(?<=[._])\d+$|^\d+(?=y)", "", value)
    kind = KIND_OF.get(name)
    return kind(value) if callable(kind) else value if kind is None else kind


def compare(recorded, found, excuse):
    """The number of answers that differ without a reason; `excuse(case, expected, answer)` gives the reasons."""
    wrong, excused, groups = 0, 0, {}
    for case, answer in found.items():
        expected = recorded.get(case)
        if answer == expected:
            continue
        if reason := excuse(case, expected, answer):
            excused += 1
            groups.setdefault(reason, []).append(case)
            continue
        wrong += 1
        print(f"DIFFERS {case}\n" + "\n".join(f"    {line}" for line in delta(expected, answer)))
    for reason, which in groups.items():
        print(f"on purpose ({len(which)}): {reason}")
    print(f"{len(found)} answers, {len(found) - wrong - excused} equal, {excused} differ on purpose, {wrong} differ")
    return wrong


def delta(expected, found, path=""):
    """Lines that say where two answers differ."""
    if isinstance(expected, dict) and isinstance(found, dict):
        return [line for key in sorted({*expected, *found})
                for line in delta(expected.get(key, "absent"), found.get(key, "absent"), f"{path}.{key}")]
    if isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        return [line for place, (one, other) in enumerate(zip(expected, found))
                for line in delta(one, other, f"{path}[{place}]")]
    if expected == found:
        return []
    return [f"{path}: kafka {json.dumps(expected)[:300]}, here {json.dumps(found)[:300]}"]
