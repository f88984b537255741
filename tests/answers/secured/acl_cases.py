"""Good and bad requests of the APIs that keep ACLs, sent by the super user."""

from answers.secured.people import ALLOW, ANY, CLUSTER, DENY, GROUP, LITERAL, MATCH, PREFIXED, TOKEN, TOPIC, TRANSACTION, USER, Json, acl
from answers.secured.stage import Stage, exactly

#: The principals of these cases begin so; the ACLs of others are not compared, and never deleted.
OURS = "User:case"
HOST = "10.1.2.3"
KEPT = [acl("case", "Read", TOPIC, "orders"), acl("case", "Write", TOPIC, "orders", host=HOST), acl("case", "All", TOPIC),
        acl("case", "Read", TOPIC, "ord", PREFIXED), acl("case", "Read", TOPIC, "orders", PREFIXED, DENY),
        acl("case", "Read", TOPIC, "orders-eu"), acl("case", "Read", GROUP, "orders"), acl("case", "Alter", CLUSTER),
        acl("case-2", "Read", TOPIC, "orders")]
EVERY = {"resourceTypeFilter": ANY, "resourceNameFilter": None, "patternTypeFilter": ANY, "principalFilter": OURS,
         "hostFilter": None, "operation": ANY, "permissionType": ANY}
FILTERS: dict[str, Json] = {
    "all of a principal": {},
    "topics": {"resourceTypeFilter": TOPIC},
    "any pattern of a name": {"resourceNameFilter": "orders"},
    "literal": {"resourceNameFilter": "orders", "patternTypeFilter": LITERAL},
    "prefixed": {"resourceNameFilter": "orders", "patternTypeFilter": PREFIXED},
    "all prefixed": {"patternTypeFilter": PREFIXED},
    "the wildcard": {"resourceNameFilter": "*", "patternTypeFilter": LITERAL},
    "match": {"resourceTypeFilter": TOPIC, "resourceNameFilter": "orders", "patternTypeFilter": MATCH},
    "match of any type": {"resourceNameFilter": "orders-eu", "patternTypeFilter": MATCH},
    "match without a name": {"patternTypeFilter": MATCH},
    "match of the wildcard": {"resourceNameFilter": "*", "patternTypeFilter": MATCH},
    "empty name": {"resourceNameFilter": ""},
    "a host": {"hostFilter": HOST},
    "the wildcard host": {"hostFilter": "*"},
    "empty host": {"hostFilter": ""},
    "read": {"operation": 3},
    "the operation All": {"operation": 2},
    "describe, which is only implied": {"operation": 8},
    "denied": {"permissionType": DENY},
    "allowed": {"permissionType": ALLOW},
    "the wildcard principal": {"principalFilter": "User:*", "resourceNameFilter": "orders"},
    "empty principal": {"principalFilter": ""},
    "a principal without a type": {"principalFilter": "case"},
    "any principal": {"principalFilter": None, "resourceNameFilter": "orders"},
    "tokens": {"resourceTypeFilter": TOKEN},
    "users": {"resourceTypeFilter": USER},
    **{f"{field} {code}": {field: code} for code in (0, 99)
       for field in ("resourceTypeFilter", "patternTypeFilter", "operation", "permissionType")},
}


def ours(stage: Stage) -> list[Json]:
    """The ACLs of these cases, each as CreateAcls has it."""
    stage.settle()
    found = stage.must(29, 3, {**EVERY, "principalFilter": None})["resources"]
    return [{"resourceType": resource["resourceType"], "resourceName": resource["resourceName"],
             "resourcePatternType": resource["patternType"], **entry}
            for resource in found for entry in resource["acls"] if "case" in entry["principal"]]


def brief(answer: Json) -> Json:
    """The same with a line for each ACL."""
    def line(entry: Json) -> str:
        return " ".join(str(value) for _, value in sorted(entry.items()) if _ != "errorMessage")

    return {key: [line(one) if key in ("acls", "matchingAcls") else brief(one) for one in value] if isinstance(value, list) else value
            for key, value in answer.items()}


def describe(stage: Stage, v: int) -> None:
    stage.grant(KEPT)
    for label, fields in FILTERS.items():
        stage.one(label, {**EVERY, **fields}, shape=brief)
    stage.revoke(KEPT)


def create(stage: Stage, v: int) -> None:
    good = acl("case", "Read", TOPIC, "orders")
    changes: dict[str, Json] = {
        "plain": {}, "again": {},
        "prefixed": {"resourcePatternType": PREFIXED},
        "the wildcard as a prefix": {"resourceName": "*", "resourcePatternType": PREFIXED},
        "a name that no topic can have": {"resourceName": "bad name"},
        "empty name": {"resourceName": ""},
        "a long name": {"resourceName": "x" * 300},
        "cluster": {"resourceType": CLUSTER, "resourceName": "kafka-cluster"},
        "cluster of another name": {"resourceType": CLUSTER},
        "cluster by the wildcard": {"resourceType": CLUSTER, "resourceName": "*"},
        "cluster, prefixed": {"resourceType": CLUSTER, "resourceName": "kafka-cluster", "resourcePatternType": PREFIXED},
        "transactional id": {"resourceType": TRANSACTION},
        "token": {"resourceType": TOKEN},
        "user": {"resourceType": USER, "operation": 13},
        "an operation that topics don't have": {"operation": 9},
        "describe tokens": {"operation": 14},
        "two-phase commit": {"operation": 15},
        "a principal without a type": {"principal": "case"},
        "a principal of another type": {"principal": "Group:case"},
        "a principal without a name": {"principal": "case:"},
        "a principal with an empty type": {"principal": ":case"},
        "a principal with colons": {"principal": "User:case:a:b"},
        "empty principal": {"principal": ""},
        "a host": {"host": HOST},
        "a host by name": {"host": "no.such.host"},
        "a host of IPv6": {"host": "::1"},
        "a network": {"host": "10.1.0.0/16"},
        "a network that is none": {"host": "10.1.0.0/99"},
        "empty host": {"host": ""},
        "match as a pattern": {"resourcePatternType": MATCH},
        **{f"{field} {code}": {field: code} for code in (0, ANY, 99)
           for field in ("resourceType", "resourcePatternType", "operation", "permissionType")},
    }
    for label, fields in changes.items():
        stage.one(label, {"creations": [{**good, **fields}]})

    def in_order(answer: Json) -> str:
        return " ".join(str(one["errorCode"]) for one in answer["results"])

    other = {**good, "resourceName": "other"}
    stage.one("twice", {"creations": [other, other]}, shape=in_order)
    stage.one("good, bad, good", {"creations": [{**good, "resourceName": name} for name in ("first", "", "third")]}, shape=in_order)
    stage.one("none", {"creations": []})
    made = ours(stage)
    stage.note("what is kept", brief({"acls": made}))
    stage.revoke(made)


def delete(stage: Stage, v: int) -> None:
    for label, fields in FILTERS.items():
        stage.grant(KEPT)
        stage.one(label, {"filters": [{**EVERY, **fields}]}, shape=brief)
        stage.note(f"left after {label}", len(ours(stage)))

    def in_order(answer: Json) -> str:
        return " ".join(f"{one['errorCode']}:{len(one['matchingAcls'])}" for one in answer["filterResults"])

    stage.grant(KEPT)
    stage.one("twice", {"filters": [exactly(KEPT[0])] * 2}, shape=in_order)
    stage.one("what is gone", {"filters": [exactly(KEPT[0])]}, shape=in_order)
    stage.one("filters that overlap", {"filters": [exactly(KEPT[1]), EVERY, exactly(KEPT[2])]}, shape=in_order)
    stage.one("none", {"filters": []})
    stage.revoke(KEPT)


def without_authorizer(stage: Stage, v: int) -> None:
    requests: dict[int, Json] = {29: EVERY, 30: {"creations": KEPT[:2]}, 31: {"filters": [EVERY, exactly(KEPT[0])]}}
    stage.one("without an authorizer", requests[stage.key])


CASES = {29: describe, 30: create, 31: delete}
