"""A share group with a topic of its own, and its members, driven by single requests."""

import base64
from typing import Any, Self

from answers.group_cases import named
from answers.queues import requests
from answers.queues.requests import ACKNOWLEDGE, CLOSE, DESCRIBE_OFFSETS, FETCH, HEARTBEAT, OPEN, Json, Range
from answers.secured.stage import values
from answers.transactions.transactional import Kept, body, errors, produce_request, until
from lab.batch import batch

#: The broker's limits in these cases.
MEMBERS_MAX, SESSIONS_MAX, SHORTEST_LOCK_MS = 3, 6, 1000
#: How long a fetch waits for records that must come, and for records that must not.
LONG_MS, SHORT_MS = 4000, 50


def must(world: Any, api: int, version: int, request: Json) -> Json:
    return body(until(lambda: world.ask(api, version, request), lambda answer: "response" in answer and not errors(answer)))


class Queue:
    """Each partition of the topic starts with one batch of three records. Member 0 has joined and has its assignment."""

    def __init__(self, world: Any, label: str, settings: dict[str, str] | None = None, partitions: int = 1) -> None:
        self.world = world
        self.topic: str = world.topic(label, partitions)
        self.id: str = world.id(self.topic)
        self.group: str = named(world, label)
        self.sessions: list[Session] = []
        self.epoch = OPEN
        must(world, 44, 1, requests.configure(self.group, {"share.auto.offset.reset": "earliest", **(settings or {})}))
        world.settle()
        self.assigned = until(self.beat, lambda answer: sum(map(len, values(answer, "partitions"))) == partitions)

    def beat(self) -> Json:
        answer = must(self.world, HEARTBEAT, 1, requests.heartbeat(self.group, None if self.epoch else [self.topic], epoch=self.epoch))
        self.epoch = answer["memberEpoch"]
        return answer

    def leave(self) -> None:
        self.close_sessions()
        for session in self.sessions:
            session.disconnect()
        must(self.world, HEARTBEAT, 1, requests.heartbeat(self.group, epoch=CLOSE))

    def write(self, count: int = 3) -> None:
        """Appends one batch to the first partition."""
        must(self.world, 0, 11, produce_request(None, {"name": self.topic}, {0: batch([b"r"] * count)}))

    def session(self) -> "Session":
        self.sessions.append(Session(self, len(self.sessions)))
        return self.sessions[-1]

    def holder(self) -> "Session":
        """A session that holds all records that were available."""
        session = self.session()
        assert any(values(answer := session.take().answer, "acquiredRecords")), answer
        return session

    def offsets(self) -> Kept:
        return Kept(self.world.ask(DESCRIBE_OFFSETS, 1, requests.describe_offsets(self.group)))

    def close_sessions(self) -> None:
        for session in self.sessions:
            session.acknowledge(shareSessionEpoch=CLOSE, topics=[])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close_sessions()


class Session:
    """A member's share session, on a connection of its own. Keyword arguments replace fields of a request."""

    def __init__(self, queue: Queue, member: int) -> None:
        self.queue, self.member, self.epoch = queue, member, OPEN
        self.connection = f"{queue.group} {member}"

    def send(self, api: int, request: Json) -> Kept:
        world = self.queue.world
        version = world.version if world.key in (FETCH, ACKNOWLEDGE) else 2
        answer = world.send({"connection": self.connection, "api": api, "version": version, "request": request})
        assert "error" not in answer, (request, answer)
        if body(answer).get("errorCode") == 0:
            self.epoch = request["shareSessionEpoch"] + 1
        return Kept(answer)

    def fetch(self, *ranges: Range, **fields: Any) -> Kept:
        topics = [requests.partition(self.queue.id, *ranges)]
        return self.send(FETCH, requests.fetch(self.queue.group, self.member, self.epoch, topics, SHORT_MS) | fields)

    def take(self, *ranges: Range, **fields: Any) -> Kept:
        """A fetch that expects records."""
        return self.fetch(*ranges, maxWaitMs=LONG_MS, **fields)

    def acknowledge(self, *ranges: Range, **fields: Any) -> Kept:
        topics = [requests.partition(self.queue.id, *ranges)]
        return self.send(ACKNOWLEDGE, requests.acknowledge(self.queue.group, self.member, self.epoch, topics) | fields)

    def ask(self, *ranges: Range, **fields: Any) -> Kept:
        """Sends acknowledgements with the API that is being compared."""
        return self.fetch(*ranges, **fields) if self.queue.world.key == FETCH else self.acknowledge(*ranges, **fields)

    def disconnect(self) -> None:
        """A frame with a negative size makes the broker close the connection."""
        answer = self.queue.world.send({"connection": self.connection, "raw": base64.b64encode(b"\xff" * 4).decode()})
        assert answer == {"closed": True}, answer
