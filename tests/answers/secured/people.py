"""The principals of the table, and the ACLs that each of them holds.

Names of resources begin with `seen` or with `hidden`; only the principal `some` tells the two apart.
"""

from typing import Any

Json = dict[str, Any]

TOPIC, GROUP, CLUSTER, TRANSACTION, TOKEN, USER = 2, 3, 4, 5, 6, 7
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
OPERATIONS = {"All": 2, "Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8, "ClusterAction": 9,
              "DescribeConfigs": 10, "AlterConfigs": 11, "IdempotentWrite": 12}
TYPES = {"topic": TOPIC, "group": GROUP, "cluster": CLUSTER, "transaction": TRANSACTION}
#: What Kafka's documentation lists for each type.
OFFERED = {
    "topic": ["Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"],
    "group": ["Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs"],
    "cluster": ["Create", "Alter", "Describe", "ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite"],
    "transaction": ["Write", "Describe"],
}
#: The super user, who sets the stage.
ADMIN = "admin"


def acl(user: str, operation: str, kind: int, name: str | None = None, pattern: int = LITERAL, permission: int = ALLOW,
        host: str = "*") -> Json:
    """A binding as CreateAcls has it; without a name it is about every resource of its type."""
    every = "kafka-cluster" if kind == CLUSTER else "*"
    return {"resourceType": kind, "resourceName": every if name is None else name, "resourcePatternType": pattern,
            "principal": f"User:{user}", "host": host, "operation": OPERATIONS[operation], "permissionType": permission}


def table() -> dict[str, list[Json]]:
    """`topic-Read` may do that alone, `not-topic-Read` everything else; `a_b` holds the ACLs of `a` and of `b`."""
    people: dict[str, list[Json]] = {"nobody": []}
    for label, kind in TYPES.items():
        for operation in [*OFFERED[label], "All"]:
            only, other = f"{label}-{operation}", f"not-{label}-{operation}"
            people[only] = [acl(only, operation, kind)]
            people[other] = [acl(other, "All", each) for each in TYPES.values()] + [acl(other, operation, kind, permission=DENY)]
    pairs = [(f"group-{first}", f"topic-{second}") for first in ("Read", "Describe", "Delete") for second in ("Read", "Describe")]
    for pair in [*pairs, ("cluster-Create", "topic-Describe"), ("transaction-Write", "topic-Write")]:
        both = "_".join(pair)
        people[both] = [{**one, "principal": f"User:{both}"} for part in pair for one in people[part]]
    people["some"] = [acl("some", "All", kind, "seen", PREFIXED) for kind in (TOPIC, GROUP, TRANSACTION)]
    return people


PEOPLE = table()
