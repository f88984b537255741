"""The driver of aiokafka, which takes part only as a member of a group and as a producer."""

import asyncio
import sys
from collections.abc import Iterable
from typing import Any

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.errors import KafkaError

import member
import remote_producer
from aiokafka_producer import AiokafkaProducer
from driver import described, load, serve


class Client:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap

    def hello(self) -> dict[str, str]:
        return {"version": f"aiokafka {aiokafka.__version__}"}

    def produce(self, topic: str, partition: int, file: str, codec: str, acks: str, idempotent: bool) -> dict[str, list[int]]:
        async def send() -> list[int]:
            async with AIOKafkaProducer(bootstrap_servers=self.bootstrap, acks=acks if acks == "all" else int(acks),
                                        compression_type=None if codec == "none" else codec, enable_idempotence=idempotent) as producer:
                sent = [await producer.send(topic, one["v"], one["k"], partition, one["t"], one["h"]) for one in load(file)]
                return [(await result).offset for result in sent]

        return {"offsets": asyncio.run(send())}

    def producer(self, port: int, **settings: Any) -> None:
        remote_producer.start(port, AiokafkaProducer(self.bootstrap, **settings))

    def join(self, **how: Any) -> None:
        self.member = Member(self.bootstrap, **how)

    def leave(self) -> None:
        self.member.leave()


class Member(member.Member, ConsumerRebalanceListener):
    """The event loop runs in the member's thread, which is nearly always inside one of the consumer's calls."""

    ASSIGNORS = {"range": RangePartitionAssignor, "roundrobin": RoundRobinPartitionAssignor}

    def __init__(self, bootstrap: str, group: str, topic: str, protocol: str, assignor: str, session: int | None, log: str,
                 limit: int | None = None, committed: bool = False, rack: str | None = None) -> None:
        self.topic = topic
        self.config = {
            "bootstrap_servers": bootstrap, "group_id": group, "enable_auto_commit": False, "auto_offset_reset": "earliest",
            "partition_assignment_strategy": [self.ASSIGNORS[assignor]],
        }
        if session is not None:
            self.config |= {"fetch_max_wait_ms": 50, "session_timeout_ms": session, "heartbeat_interval_ms": 500}
        if rack:
            self.config["client_rack"] = rack
        if committed:
            self.config["isolation_level"] = "read_committed"
        self.runner = asyncio.Runner()
        # aiokafka rebalances in the background. Without the lock, it could retry an old commit in the next generation.
        self.committing = asyncio.Lock()
        super().__init__(log, limit)

    def open(self) -> None:
        self.runner.run(self.subscribe())

    async def subscribe(self) -> None:
        self.consumer = AIOKafkaConsumer(**self.config)
        while True:
            try:
                await self.consumer.start()
                break
            except KafkaError as error:
                await self.back_off(error)
        self.consumer.subscribe([self.topic], listener=self)

    def on_partitions_assigned(self, assigned: Iterable[TopicPartition]) -> None:
        self.assigned(*self.which(assigned))

    async def on_partitions_revoked(self, revoked: Iterable[TopicPartition]) -> None:
        async with self.committing:
            self.gone("revoked", *self.which(revoked))

    def which(self, partitions: Iterable[TopicPartition]) -> tuple[list[int], int, str]:
        # No public call returns the generation.
        coordinator = self.consumer._coordinator
        return [one.partition for one in partitions], coordinator.generation, coordinator.member_id

    def poll(self) -> list[dict[str, Any]]:
        """Takes the records inside the event loop, so that no rebalance can come between their arrival and their processing."""
        self.runner.run(self.take_some())
        return []

    async def take_some(self) -> None:
        try:
            polled = await self.consumer.getmany(timeout_ms=1000)
        except KafkaError as error:
            await self.back_off(error)
            return
        for some in polled.values():
            for one in some:
                self.take(described(one.partition, one.offset, one.timestamp, one.key, one.value, one.headers))

    async def back_off(self, error: KafkaError) -> None:
        self.say("error", error=repr(error))
        await asyncio.sleep(0.1)

    def commit(self, offsets: dict[int, int]) -> None:
        async def locked() -> None:
            async with self.committing:
                await self.consumer.commit({TopicPartition(self.topic, partition): offset for partition, offset in offsets.items()})

        self.runner.run(locked())

    def close(self) -> None:
        with self.runner:
            self.runner.run(self.consumer.stop())


if __name__ == "__main__":
    serve(Client(sys.argv[1]))
