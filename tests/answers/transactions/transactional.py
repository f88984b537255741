"""A transactional producer made of single requests, and the wait that keeps timing out of their answers."""

import copy
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from lab.batch import batch

Json = dict[str, Any]
#: Sends a request of an API and a version.
Ask = Callable[[int, int, Json], Json]

COORDINATOR_LOAD_IN_PROGRESS, CONCURRENT_TRANSACTIONS = 14, 51
#: The attribute of a batch.
TRANSACTIONAL = 0x10
#: The default of `transaction.max.timeout.ms`: no run takes as long.
LONGEST_MS = 900_000
OFFSETS, STATE = "__consumer_offsets", "__transaction_state"
ENDS = {"commit": True, "abort": False}


@dataclass
class Kept:
    """What a case yields instead of a request when it has asked by itself, mostly another API for what a request left behind."""

    answer: Any


Case = Iterator[tuple[str, Json | Kept]]


def body(answer: Json) -> Json:
    response: Json = answer.get("response", answer)
    return response


def errors(answer: Json) -> set[int]:
    """The error codes other than 0, at any depth."""
    return {int(code) for code in re.findall(r'[eE]rrorCode": (-?\d+)', json.dumps(answer))} - {0}


def until(ask: Callable[[], Json], holds: Callable[[Json], Any]) -> Json:
    deadline = time.monotonic() + 30
    while not holds(answer := ask()):
        assert time.monotonic() < deadline, answer
        time.sleep(0.002)
    return answer


def state(ask: Ask, id: str) -> Json:
    found: Json = body(ask(65, 0, {"transactionalIds": [id]}))["transactionStates"][0]
    return found


def settled(ask: Ask, api: int, version: int, request: Json) -> Json:
    """The answer that a client ends up with: it asks again while markers are being written, or producer ids are being fetched.
    After an EndTxn, which is answered before its markers are written, this waits for them."""
    passing = {CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS}
    answer = until(lambda: ask(api, version, request), lambda answer: not errors(answer) & passing)
    if api == 26 and not errors(answer):
        until(lambda: state(ask, request["transactionalId"]), lambda found: not found["transactionState"].startswith("Prepare"))
    return answer


def await_coordinator(ask: Ask) -> None:
    """Has the broker make and load its topic of transactions, and give away producer id 0, which is also that of a refusal."""
    asked: list[tuple[int, int, Json]] = [(10, 3, {"key": "any", "keyType": 1}), (22, 4, init_request(None)), (66, 0, {"producerIdFilters": [0]})]
    for api, version, request in asked:
        until(lambda: ask(api, version, request), lambda answer: not errors(answer))


def init_request(id: str | None, timeout: int = LONGEST_MS) -> Json:
    return {"transactionalId": id, "transactionTimeoutMs": timeout}


def add_request(v: int, *transactions: Json) -> Json:
    """AddPartitionsToTxn of what `Producer.adding` gives; up to version 3 it holds one transaction."""
    if v >= 4:
        return {"transactions": list(transactions)}
    (only,) = transactions
    return {f"v3AndBelow{field[0].upper()}{field[1:]}": value for field, value in only.items()}


def produce_request(id: str | None, topic: Json, records: dict[int, str], acks: int = -1) -> Json:
    """`topic` is its name or its id, as the version has it."""
    return {"transactionalId": id, "acks": acks, "timeoutMs": 3000, "topicData": [
        {**topic, "partitionData": [{"index": index, "records": one} for index, one in records.items()]}]}


class Producer:
    """The methods that end in -ing make a request or a part of one. The others send theirs, which must succeed: with `v2` as a
    client of transaction version 2 does, which adds nothing by itself and gets a new epoch with every end."""

    def __init__(self, ask: Ask, id: str, v2: bool = False, timeout: int = LONGEST_MS) -> None:
        self.ask, self.id, self.v2 = ask, id, v2
        self.producer_id, self.epoch = -1, -1
        self.sequences: dict[tuple[str, int], int] = {}
        self.init(timeout)

    def must(self, api: int, version: int, request: Json) -> Json:
        answer = settled(self.ask, api, version, request)
        assert not errors(answer) and not {"closed", "error"} & set(answer), (api, version, request, answer)
        return body(answer)

    def take(self, answer: Json) -> None:
        """Goes on with the id and the epoch of an answer, if it has them."""
        if body(answer).get("producerId", -1) >= 0:
            self.producer_id, self.epoch, self.sequences = body(answer)["producerId"], body(answer)["producerEpoch"], {}

    def but(self, **changes: Any) -> "Producer":
        """A copy that does not follow this one, with other values for some attributes."""
        other = copy.copy(self)
        vars(other).update(sequences=dict(self.sequences), **changes)
        return other

    def naming(self) -> Json:
        return {"transactionalId": self.id, "producerId": self.producer_id, "producerEpoch": self.epoch}

    def bumping(self) -> Json:
        """InitProducerId of a producer that has an epoch and wants the next (KIP-360)."""
        return {**init_request(self.id), **self.naming()}

    def adding(self, topics: dict[str, list[int]], **more: Any) -> Json:
        return {**self.naming(), "topics": [{"name": name, "partitions": indexes} for name, indexes in topics.items()], **more}

    def ending(self, commit: bool) -> Json:
        return {**self.naming(), "committed": commit}

    def writing(self, sequence: int = 0, attributes: int = TRANSACTIONAL, **more: Any) -> str:
        """A batch of three records."""
        records: str = batch(producer=self.producer_id, epoch=self.epoch, sequence=sequence, attributes=attributes, **more)
        return records

    def committing(self, group: str, topics: Iterable[Json], indexes: Iterable[int] = (0,), offset: int = 2, **more: Any) -> Json:
        """TxnOffsetCommit; `more` are fields of each partition."""
        partitions = [{"partitionIndex": index, "committedOffset": offset, "committedMetadata": "t", **more} for index in indexes]
        return {**self.naming(), "groupId": group, "topics": [{**topic, "partitions": partitions} for topic in topics]}

    def marking(self, topics: dict[str, list[int]], commit: bool = False, coordinator_epoch: int = 0, **more: Any) -> Json:
        """A marker of WriteTxnMarkers."""
        return {"producerId": self.producer_id, "producerEpoch": self.epoch, "transactionResult": commit,
                "coordinatorEpoch": coordinator_epoch, **more,
                "topics": [{"name": name, "partitionIndexes": indexes} for name, indexes in topics.items()]}

    def init(self, timeout: int = LONGEST_MS) -> None:
        self.take(self.must(22, 4, init_request(self.id, timeout)))

    def add(self, topic: str, *indexes: int) -> None:
        if not self.v2:
            self.must(24, 3, add_request(3, self.adding({topic: list(indexes)})))

    def add_group(self, group: str) -> None:
        if not self.v2:
            self.must(25, 3, {**self.naming(), "groupId": group})

    def write(self, topic: str, index: int = 0, **more: Any) -> None:
        self.add(topic, index)
        sequence = self.sequences.get((topic, index), 0)
        self.must(0, 12 if self.v2 else 11, produce_request(self.id, {"name": topic}, {index: self.writing(sequence, **more)}))
        self.sequences[topic, index] = sequence + 3

    def commit_offset(self, group: str, topic: str, index: int = 0, offset: int = 2) -> None:
        self.add_group(group)
        self.must(28, 5 if self.v2 else 4, self.committing(group, [{"name": topic}], [index], offset))

    def end(self, commit: bool) -> None:
        self.take(self.must(26, 5 if self.v2 else 4, self.ending(commit)))

    def described(self) -> Kept:
        return Kept(state(self.ask, self.id))
