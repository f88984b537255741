"""aiokafka's producer with its default timeouts and retries, for remote_producer.py."""

import asyncio
import functools
import threading
from collections.abc import Coroutine
from typing import Any

from aiokafka import AIOKafkaProducer

from remote_producer import Report


@functools.cache
def background_loop() -> asyncio.AbstractEventLoop:
    """The producers go on sending between the application's calls."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


def finish(call: Coroutine[Any, Any, None]) -> None:
    asyncio.run_coroutine_threadsafe(call, background_loop()).result()


class AiokafkaProducer:
    def __init__(self, bootstrap: str, acks: str, idempotent: bool, transactional_id: str | None) -> None:
        async def create() -> None:
            self.producer = AIOKafkaProducer(bootstrap_servers=bootstrap, acks=acks if acks == "all" else int(acks),
                                             enable_idempotence=idempotent, transactional_id=transactional_id)

        finish(create())

    def open(self) -> None:
        finish(self.producer.start())

    def send(self, topic: str, partition: int, value: str, report: Report) -> None:
        def delivered(future: asyncio.Future[Any]) -> None:
            if error := future.exception():
                report(error=repr(error))
            else:
                report(offset=future.result().offset)

        async def enqueue() -> None:
            future = await self.producer.send(topic, value.encode(), partition=partition)
            future.add_done_callback(delivered)

        finish(enqueue())

    def begin(self) -> None:
        finish(self.producer.begin_transaction())

    def commit(self) -> None:
        finish(self.producer.commit_transaction())

    def abort(self) -> None:
        finish(self.producer.abort_transaction())

    def close(self) -> None:
        finish(self.producer.stop())
