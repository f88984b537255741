"""Load that remembers when each record, transaction and group offset was acknowledged, and so knows what a backup must hold."""

import math
import time
from dataclasses import dataclass, field
from functools import partial

from confluent_kafka import Consumer, KafkaError, Message, TopicPartition

from lab.mirror.compare import records
from lab.mirror.load import COMPACT, PARTITIONS, Ledger, Repeated, Sender, Writers, retried
from lab.mirror.site import Partition, Site
from lab.proof import check
from lab.tiering.tier import EAGER

#: Both kinds of producer write to a tiered, a plain and a compacted topic.
TOPICS = {"events": EAGER, "notes": ["retention.ms=864000000"], "profiles": COMPACT, "payments": EAGER, "receipts": [], "balances": COMPACT}
PLAIN, TRANSACTIONAL, TIERED = ("events", "notes", "profiles"), ("payments", "receipts", "balances"), ("events", "payments")
#: A consumer group, and the topics that it follows.
GROUP, FOLLOWED = "billing", ["events", "notes"]
#: Each transactional id is also the name of a group, whose offsets follow the producer's own receipts.
TELLERS, IDLE_TELLER = ("teller-1", "teller-2"), "teller-idle"


@dataclass
class Write:
    """A transaction, or one record outside of a transaction."""

    teller: str
    messages: list[Message] = field(default_factory=list)
    #: Whether the producer has asked to commit, and when it learned of the success.
    may_commit: bool = False
    acknowledged_ms: float = math.inf

    def offsets(self) -> dict[int, int]:
        return {one.partition(): one.offset() + 1 for one in self.messages if one.topic() == "receipts"}


def member(site: Site, group: str, reset: str = "error") -> Consumer:
    return Consumer({"bootstrap.servers": site.bootstrap, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": reset,
                     "log_level": 0, "session.timeout.ms": 6000, "heartbeat.interval.ms": 500, "fetch.wait.max.ms": 100})


class Witness(Sender):
    """Notes each write before its outcome is known, because the cluster may vanish at any time."""

    def __init__(self, site: Site, ledger: Ledger, writes: list[Write], teller: str = "") -> None:
        super().__init__(site, ledger, "lz4", teller, padding=500)
        self.writes, self.current = writes, Write(teller)
        self.group = member(site, teller).consumer_group_metadata() if teller else None

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        super().delivered(error, message)
        if error is None and self.is_transactional:
            self.current.messages.append(message)
        elif error is None:
            self.writes.append(Write("", [message], True, time.time() * 1000))

    def begin(self) -> None:
        self.current = Write(self.current.teller)
        self.writes.append(self.current)
        self.send(*TRANSACTIONAL)

        def send_offsets(timeout: float) -> None:
            offsets = [TopicPartition("receipts", *place) for place in self.current.offsets().items()]
            self.producer.send_offsets_to_transaction(offsets, self.group, timeout)
        retried(send_offsets)

    def transact(self, number: int) -> None:
        self.begin()
        if number % 3 == 1:
            self.abort()
        else:
            self.current.may_commit = True
            self.commit()
            self.current.acknowledged_ms = time.time() * 1000


class History(Writers):
    def __init__(self, site: Site) -> None:
        self.writes: list[Write] = []
        #: The offsets that the group has committed, each with the time of the acknowledgement.
        self.commits: list[tuple[float, Partition, int]] = []
        plain, self.idle, *tellers = (Witness(site, Ledger(), self.writes, name) for name in ("", IDLE_TELLER, *TELLERS))
        consumer = member(site, GROUP, "earliest")
        consumer.subscribe(FOLLOWED)
        # The tellers hardly pause, so that a backup is likely to meet a transaction that is ending.
        super().__init__([Repeated(lambda _: plain.send(*PLAIN), 0.05), Repeated(partial(self.follow, consumer), 0),
                          *(Repeated(teller.transact, 0.01) for teller in tellers)])

    def follow(self, consumer: Consumer, _: int) -> None:
        if consumer.consume(1000, 0.05):
            self.commits += [(time.time() * 1000, (one.topic, one.partition), one.offset) for one in consumer.commit(asynchronous=False) if not one.error]

    def surviving(self, site: Site, moment_ms: int) -> list[Write]:
        """The writes of which a restored cluster has any part. They must include all that were acknowledged before the moment."""
        ends, visible = site.ends(PLAIN), {(topic, *place) for topic in TRANSACTIONAL for place in records(site, topic)}
        found = []
        for write in list(self.writes):
            places = [(one.topic(), one.partition(), one.offset()) for one in write.messages]
            if any(place in visible if write.teller else place[2] < ends[place[:2]] for place in places):
                check(write.may_commit, f"a transaction of {write.teller} is visible although it was not committed: {places[:1]}")
                found.append(write)
            else:
                check(write.acknowledged_ms >= moment_ms,
                      f"{places[:1]} is missing although it was acknowledged {moment_ms - write.acknowledged_ms:.1f} ms before the moment")
        return found

    def check_offsets(self, site: Site, moment_ms: int, surviving: list[Write]) -> None:
        for teller in (*TELLERS, IDLE_TELLER):
            due = next((write.offsets() for write in reversed(surviving) if write.teller == teller), dict.fromkeys(range(PARTITIONS), -1))
            found = site.committed(teller, "receipts")
            check(found == due, f"the group {teller} is at {found}, but its last visible transaction committed {due}")
        for (topic, index), end in site.ends(FOLLOWED).items():
            least = max(offset for at, partition, offset in self.commits if partition == (topic, index) and at < moment_ms)
            offset = site.committed(GROUP, topic)[index]
            check(0 < least <= offset <= end, f"{GROUP} is at {offset} in {topic}-{index}, which ends at {end}, and had committed {least}")


def ledger_of(writes: list[Write]) -> Ledger:
    ledger = Ledger()
    for one in (message for write in writes for message in write.messages):
        ledger.committed[one.topic()][one.partition(), one.offset()] = one.key(), one.value()
    return ledger
