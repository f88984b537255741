"""The rows of the APIs that are about the cluster: each request is sent by every principal of the table.

What would change the cluster for the rows that follow is a dry run, or names something that is not there.
"""

from answers.cases import ZERO
from answers.secured.people import PEOPLE, TOPIC, Json, acl
from answers.secured.quota_cases import change, entity
from answers.secured.stage import Stage, codes, exactly, plain, values
from answers.secured.topic_rows import FOUR, HIDDEN, SEEN
from answers.secured.user_cases import upsertion
from answers.telemetry_cases import instance

#: An ACL, a quota and a user that are there to be found.
BINDING = acl("listed", "Read", TOPIC, HIDDEN)
LISTED = "listed"


def prepare(stage: Stage) -> None:
    stage.must(49, 1, change(entity(user=LISTED), producer_byte_rate=1000))
    stage.must(51, 0, {"upsertions": [upsertion(LISTED)]})
    stage.grant([BINDING])
    stage.must(22, 4, {"transactionalId": None, "transactionTimeoutMs": 60_000})


def api_versions(stage: Stage, v: int) -> None:
    stage.everybody("plain", {"clientSoftwareName": "wire", "clientSoftwareVersion": "1.0"} if v >= 3 else {}, codes)


def sasl_handshake(stage: Stage, v: int) -> None:
    """On a connection of its own: behind a login it would begin another one."""
    stage.note("plain", stage.send(stage.own("handshake"), 17, v, {"mechanism": "PLAIN"}), "nobody")


def sasl_authenticate(stage: Stage, v: int) -> None:
    stage.everybody("when logged in", plain("admin"))


def init_producer_id(stage: Stage, v: int) -> None:
    request = {"transactionalId": None, "transactionTimeoutMs": 60_000}
    stage.everybody("idempotent", request)
    if v >= 3:
        stage.everybody("producer without epoch", {**request, "producerId": 5, "producerEpoch": -1})


def describe_cluster(stage: Stage, v: int) -> None:
    stage.everybody("plain", {})
    stage.everybody("operations", {"includeClusterAuthorizedOperations": True}, lambda answer: answer["clusterAuthorizedOperations"])


def describe_quorum(stage: Stage, v: int) -> None:
    stage.everybody("plain", {"topics": [{"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}]},
                    lambda answer: answer if answer["errorCode"] else codes(answer))


def describe_log_dirs(stage: Stage, v: int) -> None:
    stage.everybody("topics", {"topics": [{"topic": name, "partitions": [0]} for name in (SEEN, HIDDEN)]},
                    lambda answer: {**codes(answer), "topics": values(answer, "name")})


def alter_log_dirs(stage: Stage, v: int) -> None:
    stage.everybody("to no directory", {"dirs": [{"path": "/no/such/directory", "topics": [
        {"name": name, "partitions": [0]} for name in (SEEN, HIDDEN)]}]})


def elect_leaders(stage: Stage, v: int) -> None:
    stage.everybody("named", {"timeoutMs": 5000, "topicPartitions": [{"topic": name, "partitions": [0]} for name in FOUR]})
    stage.everybody("all", {"timeoutMs": 5000, "topicPartitions": None},
                    lambda answer: {"errorCode": answer.get("errorCode"), "partitions": values(answer, "partitionId")})


def alter_reassignments(stage: Stage, v: int) -> None:
    stage.everybody("cancel", {"timeoutMs": 5000, "topics": [
        {"name": name, "partitions": [{"partitionIndex": 0, "replicas": None}]} for name in FOUR]})


def list_reassignments(stage: Stage, v: int) -> None:
    stage.everybody("all", {"timeoutMs": 5000, "topics": None})
    stage.everybody("named", {"timeoutMs": 5000, "topics": [{"name": name, "partitionIndexes": [0]} for name in FOUR]})


def update_features(stage: Stage, v: int) -> None:
    stage.everybody("unknown feature", {"timeoutMs": 5000, "featureUpdates": [{"feature": "no.such.feature", "maxVersionLevel": 1}]})


def unregister_broker(stage: Stage, v: int) -> None:
    stage.everybody("unknown broker", {"brokerId": 99})


def remove_voter(stage: Stage, v: int) -> None:
    stage.everybody("another cluster", {"clusterId": "another", "voterId": 99, "voterDirectoryId": instance(1)})
    stage.everybody("no directory", {"clusterId": None, "voterId": 99, "voterDirectoryId": ZERO})


def add_voter(stage: Stage, v: int) -> None:
    remove_voter(stage, v)
    stage.everybody("no listener", {"clusterId": None, "voterId": 99, "voterDirectoryId": instance(1)})


def list_config_resources(stage: Stage, v: int) -> None:
    stage.everybody("topics" if v else "metrics", {"resourceTypes": [2]} if v else {}, lambda answer: {
        **codes(answer), "names": [name for name in values(answer, "resourceName") if name in FOUR]})


def get_telemetry_subscriptions(stage: Stage, v: int) -> None:
    stage.everybody("without an id", {"clientInstanceId": ZERO})


def push_telemetry(stage: Stage, v: int) -> None:
    stage.everybody("unknown subscription", lambda n: {"clientInstanceId": instance(n)})


def describe_acls(stage: Stage, v: int) -> None:
    stage.everybody("one", exactly(BINDING))


def create_acls(stage: Stage, v: int) -> None:
    stage.everybody("one", lambda n: {"creations": [acl("granted", "Read", TOPIC, stage.own("granted", n))]})
    stage.everybody("an invalid one", {"creations": [acl("granted", "Read", TOPIC, "")]})
    stage.settle()
    there = values(stage.ask(29, 3, {**exactly(acl("granted", "Read", TOPIC)), "resourceNameFilter": None}), "resourceName")
    stage.each("created", lambda n: stage.own("granted", n) in there)


def delete_acls(stage: Stage, v: int) -> None:
    doomed = [acl("revoked", "Read", TOPIC, stage.own("revoked", number)) for number in range(len(PEOPLE))]
    stage.grant(doomed)
    stage.everybody("one", lambda n: {"filters": [exactly(doomed[n])]})
    stage.settle()
    there = values(stage.ask(29, 3, {**exactly(doomed[0]), "resourceNameFilter": None}), "resourceName")
    stage.each("left", lambda n: stage.own("revoked", n) in there)


def describe_quotas(stage: Stage, v: int) -> None:
    stage.everybody("one", {"components": [{"entityType": "user", "matchType": 0, "match": LISTED}], "strict": True})


def alter_quotas(stage: Stage, v: int) -> None:
    stage.everybody("one", change(entity(user=LISTED), producer_byte_rate=1000))


def describe_users(stage: Stage, v: int) -> None:
    stage.everybody("named", {"users": [{"name": LISTED}, {"name": "unknown"}]})
    # Not by null: Kafka then never answers those whom it refuses.
    stage.everybody("all", {"users": []})


def alter_users(stage: Stage, v: int) -> None:
    request: Json = {"upsertions": [upsertion(LISTED)], "deletions": [{"name": "unknown", "mechanism": 1}]}
    stage.everybody("two", request)


ROWS = {18: api_versions, 17: sasl_handshake, 36: sasl_authenticate, 22: init_producer_id, 60: describe_cluster,
        55: describe_quorum, 35: describe_log_dirs, 34: alter_log_dirs, 43: elect_leaders, 45: alter_reassignments,
        46: list_reassignments, 57: update_features, 64: unregister_broker, 74: list_config_resources, 29: describe_acls,
        30: create_acls, 31: delete_acls, 48: describe_quotas, 49: alter_quotas, 50: describe_users, 51: alter_users,
        71: get_telemetry_subscriptions, 72: push_telemetry, 80: add_voter, 81: remove_voter}
