"""The rows of the APIs that are about topics and their records: each request is sent by every principal of the table."""

from collections.abc import Callable

from answers.cases import STRANGER
from answers.secured.people import PEOPLE, Json
from answers.secured.stage import Stage, codes, values
from lab.batch import batch

SEEN, HIDDEN = "seen-topic", "hidden-topic"
#: Two topics that exist and two that don't: one request shows all four answers.
FOUR = [SEEN, HIDDEN, "seen-missing", "hidden-missing"]
TOPIC_CONFIGS, BROKER_CONFIGS, LOGGERS, SUBSCRIPTIONS, GROUP_CONFIGS = 2, 4, 8, 16, 32


def prepare(stage: Stage) -> None:
    stage.create([SEEN, HIDDEN], filled=True)


def by_id(stage: Stage, names: list[str]) -> list[Json]:
    """The ids of those that exist, and one id of no topic."""
    return [{"topicId": id} for id in [*(stage.ids[name] for name in names if name in stage.ids), STRANGER]]


def of_the_stage(answer: Json) -> Json:
    """A listing without the topics that other rows make."""
    return {**answer, "topics": [topic for topic in answer["topics"] if topic["name"] in FOUR]}


def naming(topic: Json) -> Json:
    """The fields by which an answer names a topic."""
    return {key: topic[key] for key in ("name", "topic", "topicId") if key in topic}


def by_topic(answer: Json) -> list[Json]:
    return [{**naming(topic), **codes(topic)} for topic in answer["topics"]]


def operations(answer: Json) -> Json:
    return {"cluster": answer.get("clusterAuthorizedOperations"), "topics": [
        {key: topic[key] for key in ("name", "errorCode", "topicAuthorizedOperations")} for topic in answer["topics"]]}


def topics_alone(answer: Json) -> Json:
    return {"topics": [{**topic, "partitions": len(topic["partitions"])} for topic in answer["topics"]],
            **{key: answer[key] for key in ("errorCode", "nextCursor") if key in answer}}


def metadata(stage: Stage, v: int) -> None:
    quiet = {"allowAutoTopicCreation": False} if v >= 4 else {}
    named = [{"name": name} for name in (FOUR + ["seen bad", "hidden bad"] if v >= 4 else FOUR[:2])]
    stage.everybody("by name", {"topics": named, **quiet}, topics_alone)
    stage.everybody("all", {"topics": None if v else [], **quiet}, lambda answer: topics_alone(of_the_stage(answer)))
    stage.everybody("brokers", {"topics": [{"name": HIDDEN}], **quiet}, lambda answer: {**answer, "topics": None})
    if v >= 8:
        asked = {"includeTopicAuthorizedOperations": True, "includeClusterAuthorizedOperations": v <= 10, **quiet}
        stage.everybody("operations", {"topics": named, **asked}, operations)
        stage.everybody("operations of all", {"topics": None, **asked}, lambda answer: operations(of_the_stage(answer)))
    if v >= 12:
        ids = [{"name": None, **one} for one in by_id(stage, FOUR)]
        stage.everybody("by id", {"topics": ids, **quiet}, topics_alone)
        stage.everybody("operations by id", {"topics": ids, "includeTopicAuthorizedOperations": True, **quiet}, operations)
    if v in (0, 13):
        # Who is not refused gets the new topic from ottla, and from Kafka a code that says "ask again".
        stage.everybody("creating", lambda n: {"topics": [{"name": stage.own(name, n)} for name in ("seen-new", "hidden-new")]},
                        lambda answer: [{"name": topic["name"], "code": 0 if topic["errorCode"] in (3, 5) else topic["errorCode"]}
                                        for topic in answer["topics"]])
        # Kafka creates them behind the answer, one request after the other.
        last = {"topics": [{"name": stage.own("last")}]}
        stage.must(3, 12, last)
        there = stage.topics()
        stage.each("created", lambda n: {name: stage.own(name, n) in there for name in ("seen-new", "hidden-new")})


def describe_topic_partitions(stage: Stage, v: int) -> None:
    named = [{"name": name} for name in FOUR]
    stage.everybody("by name", {"topics": named}, topics_alone)
    stage.everybody("all", {"topics": []}, lambda answer: by_topic(of_the_stage(answer)))
    stage.everybody("one partition", {"topics": named[:2], "responsePartitionLimit": 1},
                    lambda answer: {"topics": by_topic(answer), "nextCursor": answer["nextCursor"]})
    stage.everybody("from a cursor", {"topics": named, "cursor": {"topicName": "seen-missing", "partitionIndex": 0}}, by_topic)


def produce(stage: Stage, v: int) -> None:
    names = [stage.own("seen-written"), stage.own("hidden-written"), *FOUR[2:]]
    stage.create(names[:2])
    for name in names[:2]:
        stage.must(2, 7, offsets_request([name]))

    def request(topics: list[Json], records: str, acks: int = -1, index: int = 0) -> Json:
        return {"acks": acks, "timeoutMs": 5000, "topicData": [
            {**topic, "partitionData": [{"index": index, "records": records}]} for topic in topics]}

    def errors(answer: Json) -> list[Json]:
        return [{**naming(topic), "codes": values(topic, "errorCode"), "offsets": [
            min(offset, 0) for offset in values(topic, "baseOffset")]} for topic in answer["responses"]]

    topics = by_id(stage, names) if v >= 13 else [{"name": name} for name in names]
    stage.everybody("records", request(topics, batch(), acks=1), errors)
    stage.everybody("unknown partition", request(topics[:2], batch(), index=7), errors)
    stage.everybody("wrong crc", request(topics[:2], batch(bad_crc=True)), errors)
    stage.everybody("acks 2", request(topics, batch(), acks=2), errors)
    if v < 13:
        stage.everybody("internal topic", request([{"name": "__consumer_offsets"}], batch()), errors)
    stage.note("written", stage.must(2, 7, offsets_request(names[:2])))


def fetch_request(stage: Stage, v: int, names: list[str], index: int = 0, strangers: bool = True) -> Json:
    topics = by_id(stage, names)[:None if strangers else -1] if v >= 13 else [{"topic": name} for name in names]
    return {"maxWaitMs": 0, "minBytes": 0, "maxBytes": 1 << 20, "topics": [
        {**topic, "partitions": [{"partition": index, "fetchOffset": 0, "partitionMaxBytes": 1 << 20}]} for topic in topics]}


def fetched(answer: Json) -> Json:
    told = ("errorCode", "highWatermark", "logStartOffset", "recordsSizeInBytes")
    return {"errorCode": answer.get("errorCode"), "topics": [
        {**naming(topic), **{key: part[key] for key in told if key in part}}
        for topic in answer["responses"] for part in topic["partitions"]]}


def fetch(stage: Stage, v: int) -> None:
    request = fetch_request(stage, v, FOUR)
    stage.everybody("consumer", request, fetched)
    stage.everybody("unknown partition", fetch_request(stage, v, FOUR[:2], index=7), fetched)
    for label, id in (("follower", 2), ("debugging", -2)):
        replica: Json = {"replicaState": {"replicaId": id, "replicaEpoch": 1}} if v >= 15 else {"replicaId": id}
        stage.everybody(label, {**request, **replica}, fetched)


def offsets_request(names: list[str], replica: int = -1, timestamp: int = -1, times: int = 1) -> Json:
    return {"replicaId": replica, "topics": [
        {"name": name, "partitions": [{"partitionIndex": 0, "timestamp": timestamp}] * times} for name in names]}


def list_offsets(stage: Stage, v: int) -> None:
    stage.everybody("consumer", offsets_request(FOUR))
    stage.everybody("follower", offsets_request(FOUR, replica=2), by_topic)
    stage.everybody("unknown timestamp", offsets_request(FOUR, timestamp=-9), by_topic)
    stage.everybody("twice", offsets_request(FOUR[:2], times=2), lambda answer: list(set(values(answer, "errorCode"))))


def leader_epoch(stage: Stage, v: int) -> None:
    topics = [{"topic": name, "partitions": [{"partition": 0, "currentLeaderEpoch": -1, "leaderEpoch": 0}]} for name in FOUR]
    stage.everybody("consumer", {"topics": topics, **({"replicaId": -1} if v >= 3 else {})})
    if v >= 3:
        stage.everybody("follower", {"topics": topics, "replicaId": 2})


def create_topics(stage: Stage, v: int) -> None:
    def request(names: list[str], dry: bool) -> Json:
        return {"timeoutMs": 20_000, "validateOnly": dry, "topics": [
            {"name": name, "numPartitions": 1, "replicationFactor": 1} for name in names]}

    def made(answer: Json) -> list[Json]:
        """Each broker has its own list of configs."""
        return [{**topic, "configs": bool(topic.get("configs"))} for topic in answer["topics"]]

    stage.everybody("dry", request([*FOUR, "seen bad", "hidden bad"], True), made)
    stage.everybody("twice", request(["hidden-missing"] * 2, True), made)
    stage.everybody("the metadata's topic", request(["__cluster_metadata"], True), made)
    if v in (2, 7):
        stage.everybody("new", lambda n: request([stage.own("seen-made", n)], False), made)
        there = stage.topics()
        stage.each("created", lambda n: stage.own("seen-made", n) in there)


def delete_topics(stage: Stage, v: int) -> None:
    def request(names: list[str]) -> Json:
        return {"timeoutMs": 20_000, **({"topics": [{"name": name} for name in names]} if v >= 6 else {"topicNames": names})}

    def doomed(label: str, name: str, ask: Callable[[str], Json]) -> None:
        stage.create(stage.own(name, n) for n in range(len(PEOPLE)))
        stage.everybody(label, lambda n: ask(stage.own(name, n)))
        there = stage.topics()
        stage.each(f"left after {label}", lambda n: stage.own(name, n) in there)

    stage.everybody("missing", request(FOUR[2:]))
    stage.everybody("twice", request([HIDDEN] * 2))
    if v in (1, 6):
        doomed("by name", "seen-doomed", lambda name: request([name]))
    if v >= 6:
        doomed("by id", "hidden-doomed", lambda name: {"timeoutMs": 20_000, "topics": [
            {"name": None, **id} for id in by_id(stage, [name])]})


def create_partitions(stage: Stage, v: int) -> None:
    def request(names: list[str], dry: bool, count: int = 2) -> Json:
        return {"timeoutMs": 20_000, "validateOnly": dry, "topics": [
            {"name": name, "count": count, "assignments": None} for name in names]}

    stage.everybody("dry", request(FOUR, True))
    stage.everybody("twice", request([HIDDEN] * 2, True))
    if v == 3:
        name = stage.own("seen-grown")
        stage.create([name])
        stage.everybody("more", lambda n: request([name], False, n + 2))


def delete_records(stage: Stage, v: int) -> None:
    stage.everybody("before 0", {"timeoutMs": 3000, "topics": [
        {"name": name, "partitions": [{"partitionIndex": 0, "offset": 0}]} for name in FOUR]})


def resources(**more: object) -> dict[str, list[Json]]:
    """What has configs, by label."""
    kinds = {"topics": [(TOPIC_CONFIGS, name) for name in FOUR], "brokers": [(BROKER_CONFIGS, "1"), (BROKER_CONFIGS, "")],
             "loggers": [(LOGGERS, "1")], "groups": [(GROUP_CONFIGS, name) for name in ("seen-idle", "hidden-idle")],
             "subscriptions": [(SUBSCRIPTIONS, "metrics")]}
    return {label: [{"resourceType": kind, "resourceName": name, **more} for kind, name in named] for label, named in kinds.items()}


def describe_configs(stage: Stage, v: int) -> None:
    def told(answer: Json) -> list[Json]:
        """What the configs are is the business of the first recording."""
        return [{**one, "configs": bool(one["configs"]) and one["resourceName"] != ""} for one in answer["results"]]

    for label, named in resources(configurationKeys=None).items():
        stage.everybody(label, {"resources": named}, told)


def alter_configs(stage: Stage, v: int) -> None:
    """Both APIs that change configs."""
    how = {"configOperation": 0} if stage.key == 44 else {}
    changes = {"topics": [{"name": "retention.ms", "value": "-1", **how}], "loggers": [],
               "brokers": [{"name": "log.retention.ms", "value": "1000000", **how}],
               "groups": [{"name": "consumer.heartbeat.interval.ms", "value": "6000", **how}],
               "subscriptions": [{"name": "metrics", "value": "*", **how}]}
    for label, configs in changes.items():
        # Kafka refuses to replace the defaults of all brokers: it keeps min.insync.replicas there.
        named = [one for one in resources(configs=configs)[label] if one["resourceName"] or stage.key == 44]
        stage.everybody(label, {"validateOnly": True, "resources": named})


ROWS = {3: metadata, 75: describe_topic_partitions, 0: produce, 1: fetch, 2: list_offsets, 23: leader_epoch, 19: create_topics,
        20: delete_topics, 37: create_partitions, 21: delete_records, 32: describe_configs, 33: alter_configs, 44: alter_configs}
