"""The rows of the APIs that are about transactions: each request is sent by every principal of the table.

In every version they all name one transaction, with a request that changes nothing when it is repeated. The first and the last
version have more: hidden names, and a transaction for each principal, which shows what a refused request has left behind.
"""

from collections.abc import Callable
from typing import Any

from answers.secured.people import PEOPLE, Json
from answers.secured.stage import Stage, codes, values
from answers.secured.topic_rows import FOUR, by_id
from answers.transactions.transactional import OFFSETS, STATE, Producer, add_request, await_coordinator, init_request, produce_request, state

#: Transactions write to topics of their own, since other rows compare offsets; and two topics that don't exist.
TOPICS = ["seen-transacted", "hidden-transacted", *FOUR[2:]]
GROUPS = ["seen-transacting", "hidden-transacting"]
#: Open for the whole run, each with a batch in both topics.
OPEN = ["seen-open", "hidden-open"]
MISSING = ["seen-missing", "hidden-missing"]
#: For the rows that only look.
WATCHED = ["seen-watched", "hidden-watched"]


def prepare(stage: Stage) -> None:
    await_coordinator(stage.ask)
    stage.create(TOPICS[:2] + WATCHED, filled=True)
    for id in OPEN:
        producer = Producer(stage.ask, id)
        for topic in WATCHED:
            producer.write(topic)


def shared(stage: Stage, with_hidden: bool, v2: bool = False) -> dict[str, Producer]:
    return {name: Producer(stage.ask, stage.own(f"{name}-shared"), v2) for name in ("seen", "hidden")[:1 + with_hidden]}


def one_each(stage: Stage) -> list[Producer]:
    return [Producer(stage.ask, stage.own("seen-own", number)) for number in range(len(PEOPLE))]


def left_behind(stage: Stage, producers: list[Producer], request: Callable[[Producer], Json]) -> None:
    stage.everybody("its own", lambda n: request(producers[n]))
    stage.each("its own: begun", lambda n: state(stage.ask, producers[n].id)["transactionState"])


def init_producer_id(stage: Stage, v: int) -> None:
    """Each who is allowed gets the next epoch: the last one counts them."""
    for id in ("seen-transaction", "hidden-transaction")[:2 if v in (0, 5) else 1]:
        stage.everybody(f"transactional id '{id}'", init_request(f"{id}-{v}"),
                        lambda answer: answer if answer["errorCode"] else codes(answer))
        stage.note(f"transactional id '{id}': state", state(stage.ask, f"{id}-{v}"))
    if v in (0, 5):
        stage.everybody("transactional id ''", init_request(""))
        stage.everybody("transactional id, timeout 0", init_request("hidden-transaction", 0))
    if v == 5:
        stage.everybody("transactional id, producer without epoch", {**init_request("hidden-transaction"), "producerId": 5})


def produce(stage: Stage, v: int) -> None:
    """All send the same batch, which is written once."""
    topics = by_id(stage, TOPICS[:2])[:2] if v >= 13 else [{"name": name} for name in TOPICS[:2]]

    def request(producer: Producer) -> Json:
        return {**produce_request(producer.id, {}, {}), "topicData": [
            {**topic, "partitionData": [{"index": 0, "records": producer.writing()}]} for topic in topics]}

    def told(answer: Json) -> list[Json]:
        return [{**{key: topic[key] for key in ("name", "topicId") if key in topic}, **codes(topic)} for topic in answer["responses"]]

    for name, producer in shared(stage, v in (3, 13), v >= 12).items():
        for topic in TOPICS[:2]:
            producer.add(topic, 0)
        stage.everybody(f"in a {name} transaction", request(producer), told)
    if v in (3, 13):
        stage.everybody("transactional without an id", {**request(producer), "transactionalId": None}, told)
    if v == 3:
        stage.everybody("the topic of transactions", produce_request(None, {"name": STATE}, {0: producer.writing(attributes=0)}), told)
    if v == 13:
        producers = one_each(stage)
        stage.everybody("its own transaction", lambda n: request(producers[n]), told)
        stage.each("its own transaction: added", lambda n: values(state(stage.ask, producers[n].id), "topic"))


def add_partitions(stage: Stage, v: int) -> None:
    def request(producer: Producer, topics: list[str], **more: Any) -> Json:
        return add_request(v, producer.adding({topic: [0] for topic in topics}, **more))

    producers = shared(stage, v in (0, 5))
    for name, producer in producers.items():
        stage.everybody(f"a {name} transaction", request(producer, TOPICS[:1]))
    seen = producers["seen"]
    if v >= 4:
        stage.everybody("verify", request(seen, TOPICS[:2], verifyOnly=True))
    if v in (0, 5):
        stage.everybody("four topics", request(seen, TOPICS))
        stage.everybody("internal topic", request(seen, [OFFSETS]))
        left_behind(stage, one_each(stage), lambda producer: request(producer, TOPICS[:2]))


def add_offsets(stage: Stage, v: int) -> None:
    for name, producer in shared(stage, v in (0, 4)).items():
        stage.everybody(f"a {name} transaction", {**producer.naming(), "groupId": GROUPS[0]})
        if name == "seen" and v in (0, 4):
            stage.everybody("a hidden group", {**producer.naming(), "groupId": GROUPS[1]})
    if v in (0, 4):
        left_behind(stage, one_each(stage), lambda producer: {**producer.naming(), "groupId": GROUPS[0]})


def end_txn(stage: Stage, v: int) -> None:
    for name, producer in shared(stage, v in (0, 5), v >= 5).items():
        producer.write(TOPICS[0])
        retry = producer.ending(True)
        producer.end(True)
        stage.everybody(f"retry in a {name} transaction", retry)
    if v in (0, 5):
        stage.everybody("unknown transactional id", producer.but(id=MISSING[1]).ending(True))
        producers = one_each(stage)
        for producer in producers:
            producer.add(TOPICS[0], 0)
        stage.everybody("its own", lambda n: producers[n].ending(True))
        stage.each("its own: open", lambda n: state(stage.ask, producers[n].id)["transactionState"] == "Ongoing")


def write_markers(stage: Stage, v: int) -> None:
    names = [stage.own("seen-marked"), stage.own("hidden-marked")]
    stage.create(names, filled=True)
    producer = Producer(stage.ask, stage.own("seen-marker"))
    stage.everybody("abort", {"markers": [producer.marking({name: [0] for name in names + MISSING})]})
    stage.everybody("no markers", {"markers": []})
    stage.note("written", stage.must(2, 7, {"replicaId": -1, "topics": [
        {"name": name, "partitions": [{"partitionIndex": 0, "timestamp": -1}]} for name in names]}))


def txn_offset_commit(stage: Stage, v: int) -> None:
    topics = by_id(stage, TOPICS) if v >= 6 else [{"name": name} for name in TOPICS]
    producers = shared(stage, v in (0, 6), v >= 5)
    for name, producer in producers.items():
        producer.add_group(GROUPS[0])
        stage.everybody(f"a {name} transaction", producer.committing(GROUPS[0], topics))
    if v in (0, 6):
        seen = producers["seen"]
        seen.add_group(GROUPS[1])
        stage.everybody("a hidden group", seen.committing(GROUPS[1], topics))
        groups = [stage.own("seen-pending", number) for number in range(len(PEOPLE))]
        for group in groups:
            seen.add_group(group)
        stage.everybody("its own group", lambda n: seen.committing(groups[n], topics[:2]))
        seen.end(True)
        stage.each("its own group: committed", lambda n: values(stage.must(9, 7, {"groupId": groups[n], "topics": None}), "name"))


def describe_transactions(stage: Stage, v: int) -> None:
    stage.everybody("open and missing", {"transactionalIds": [*OPEN, *MISSING, ""]})


def list_transactions(stage: Stage, v: int) -> None:
    def of_the_stage(answer: Json) -> Json:
        return {**answer, "transactionStates": [one for one in answer["transactionStates"] if one["transactionalId"] in OPEN]}

    if v == 0:
        stage.everybody("all", {}, of_the_stage)
    ids = [state(stage.ask, id)["producerId"] for id in OPEN]
    stage.everybody("filtered", {"producerIdFilters": ids, "stateFilters": ["Ongoing", "Funny"]})
    if v >= 2:
        stage.everybody("a pattern", {"transactionalIdPattern": ".*-open"})
        stage.everybody("no valid pattern", {"transactionalIdPattern": "("})


def describe_producers(stage: Stage, v: int) -> None:
    stage.everybody("topics", {"topics": [
        {"name": name, "partitionIndexes": [0, 7]} for name in [*WATCHED, *MISSING, "seen bad", "hidden bad"]]})


ROWS = {24: add_partitions, 25: add_offsets, 26: end_txn, 27: write_markers, 28: txn_offset_commit, 65: describe_transactions,
        66: list_transactions, 61: describe_producers}
#: What transactions add to the rows of other APIs.
CASES = {22: init_producer_id, 0: produce}
