"""What a release stores for the test. Each function writes one kind of data, and returns the steps that read it again."""

import base64
import json
import os
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from lab import write_ahead
from lab.listeners import AUTHORIZER
from lab.node import Node
from lab.proof import PATIENCE, check, wait_for
from lab.released_data import AFTER_KILL, EVERY_NODE, NOT_IN_BACKUP, WITH_LOGIN, Step

#: The highest feature levels of the releases that added users and transactions, the object store and queues, schemas, the
#: write-ahead log, groups in ACLs, and schedules.
SECURITY = 6
STORE = 12
SCHEMAS = 18
WRITE_AHEAD = 24
GROUPS = 28
SCHEDULES = 29

HOUR = 3_600_000
CENTURY = 100 * 365 * 24 * HOUR
#: Records are an hour apart from this time on, so `segment.ms` decides how many of them a segment holds.
FIRST_TIMESTAMP = 1_700_000_000_000
THREE_PER_SEGMENT = f"segment.ms={HOUR * 5 // 2}"
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PASSWORD = "only-for-this-test"
SHORT = "--exit --format %o|%k|%v%n"


@dataclass
class Question:
    section: str
    step: Step
    #: If a JSON answer has fields that depend on the time, on ports or on the build, these are the other ones, which are compared.
    fields: set[str] = field(default_factory=set)


def ask(command: str, fields: str = "", section: str = EVERY_NODE) -> Question:
    return Question(section, Step(command), set(fields.split()))


def settings(level: int) -> list[str]:
    """The node's settings. None of its data may expire, however old it is and however full the disk is."""
    found = ["log.retention.ms=-1", f"log.cleaner.delete.retention.ms={CENTURY}", f"offsets.retention.minutes={CENTURY // 60_000}",
             "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
    if level >= SECURITY:
        found += [AUTHORIZER, "super.users=User:ANONYMOUS", "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
                  "transaction.state.log.num.partitions=1"]
    if level >= STORE:
        found += ["remote.storage.url=file://{}/store", f"backup.passphrase={PASSWORD}", "backup.retention.ms=-1",
                  f"delete.topic.retention.ms={CENTURY}", "delete.topic.retention.free.percent=0"]
    return found


def ottla(node: Node, command: str, *lines: str) -> str:
    return Step(command, list(lines)).run(node)


def create(node: Node, topic: str, *configs: str) -> None:
    ottla(node, " ".join([f"topic create {topic} -p 1", *(f"-c {config}" for config in configs)]))


def numbered(word: str, count: int) -> list[str]:
    return [f"{word} {number}" for number in range(count)]


def settle(futures: dict[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result(PATIENCE)


def producer_of(node: Node, options: dict[str, object]) -> Any:
    def delivered(error: object, _message: object) -> None:
        check(error is None, f"a record was not delivered: {error}")

    common = {"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "linger.ms": 500, "on_delivery": delivered}
    return Producer(common | options)


def write_hourly(node: Node, topic: str, records: list[tuple[str, str | None]]) -> None:
    """Writes each key and value in a batch of its own."""
    producer = producer_of(node, {})
    for number, (key, value) in enumerate(records):
        producer.produce(topic, value, key, timestamp=FIRST_TIMESTAMP + number * HOUR)
        producer.flush()


def identity(_node: Node) -> list[Question]:
    """A restored cluster gets an id of its own."""
    return [ask("cluster status --json", "cluster_id", NOT_IN_BACKUP)]


def codecs(node: Node) -> list[Question]:
    """One partition for each codec. The long value makes librdkafka compress the batch."""
    ottla(node, f"topic create codecs -p {len(CODECS)}")
    for partition, codec in enumerate(CODECS):
        producer = producer_of(node, {"compression.type": codec})
        producer.list_topics("codecs", timeout=PATIENCE)
        headers = [("codec", codec), ("twice", "1"), ("twice", None)]
        producer.produce("codecs", "." * 60, "long", partition, timestamp=FIRST_TIMESTAMP, headers=headers)
        producer.produce("codecs", "no key", None, partition, timestamp=FIRST_TIMESTAMP + 2)
        producer.produce("codecs", None, "no value", partition, timestamp=FIRST_TIMESTAMP + 1)
        producer.flush()
        stored = (node.data / f"codecs-{partition}/{0:020}.log").read_bytes()
        check(stored[22] & 7 == partition, f"the first batch of partition {partition} is not compressed with {codec}")
    whole = "--exit --format %o|%T|%K:%k|%V:%v|%H:%h%n"
    return [ask(f"consume codecs -p {partition} --from-beginning {whole}") for partition in range(len(CODECS))]


def segments(node: Node) -> list[Question]:
    """Several segments, of which the first one and a half are deleted."""
    create(node, "trimmed", THREE_PER_SEGMENT)
    write_hourly(node, "trimmed", [("key", value) for value in numbered("record", 11)])
    admin = AdminClient({"bootstrap.servers": node.bootstrap})
    settle(admin.delete_records([TopicPartition("trimmed", 0, 4)]))
    return [ask(f"consume trimmed --from-beginning {SHORT}"), ask(f"consume trimmed --offset @{FIRST_TIMESTAMP + 7 * HOUR} {SHORT}")]


def compaction(node: Node) -> list[Question]:
    """The cleaner has finished its work, and the active segment has a new key, so a later round changes nothing."""
    create(node, "compacted", THREE_PER_SEGMENT, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0")
    write_hourly(node, "compacted", [("a", "old"), ("b", "only"), ("c", "old"), ("a", "new"), ("c", None), ("d", "only"), ("e", "active")])
    question = ask("consume compacted --from-beginning --exit --format %o|%k|%V:%v%n")
    wait_for("compaction", lambda: "old" not in question.step.run(node), pause=0.5)
    return [question]


def topics(node: Node) -> list[Question]:
    """Changed settings, added partitions, times that the broker has set, and a name that a deleted topic had."""
    create(node, "altered", "max.message.bytes=54321")
    ottla(node, "produce altered", "deleted with its topic")
    ottla(node, "topic delete altered --yes")
    create(node, "altered", "message.timestamp.type=LogAppendTime")
    ottla(node, "topic alter altered --partitions 2")
    ottla(node, "topic alter altered --set max.message.bytes=123456")
    ottla(node, "produce altered -p 1", "stamped by the broker")
    return [ask("consume altered --from-beginning --exit --format %p|%o|%T|%v%n"),
            ask("topic describe altered compacted --configs --json", "topics name configs key value"),
            ask("topic list --json", "topics name id partitions")]


def committed_offsets(node: Node) -> list[Question]:
    """One group of each protocol."""
    questions = []
    for offset, protocol in enumerate(["classic", "consumer"], start=1):
        consumer = Consumer({"bootstrap.servers": node.bootstrap, "group.id": protocol, "group.protocol": protocol,
                             "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        consumer.subscribe(["codecs"])
        check(consumer.poll(PATIENCE), f"the group {protocol} got no record")
        consumer.commit(offsets=[TopicPartition("codecs", 0, offset), TopicPartition("codecs", 4, 3)], asynchronous=False)
        consumer.close()
        questions.append(ask_offsets(protocol))
    return questions


def ask_offsets(group: str) -> Question:
    return ask(f"group describe {group} --json", "groups group partitions topic partition committed_offset")


def access(node: Node) -> list[Question]:
    """A user, ACLs and quotas. The user may read only `codecs`."""
    (node.data.parent / "password.txt").write_text(PASSWORD)
    ottla(node, "user create reader", PASSWORD)
    ottla(node, "acl add --allow reader --consumer --topic codecs --group audit")
    ottla(node, "acl add --deny * --operation write --topic frozen- --prefixed")
    ottla(node, "quota set user:reader --consume 10MB")
    login = "--user reader --password-file password.txt --mechanism"
    return [ask("user list --json"), ask("acl list --json"), ask("quota list --json"),
            ask(f"topic list {login} SCRAM-SHA-256 --json", "topics name", WITH_LOGIN),
            ask(f"consume codecs -p 0 --from-beginning {SHORT} {login} SCRAM-SHA-512", section=WITH_LOGIN)]


def group_access(node: Node) -> list[Question]:
    """The question in `access` lists this ACL too."""
    ottla(node, "broker config set acl.groups.claim=groups")
    ottla(node, "acl add --deny Group:/interns --operation write --topic ledger")
    return [ask("broker config get acl.groups.claim --json", "settings key value")]


def transactions(node: Node) -> list[Question]:
    """Committed and aborted transactions, with offsets. The last one is aborted, so its offset must not count."""
    create(node, "ledger")
    producer = producer_of(node, {"transactional.id": "ledger"})
    member = Consumer({"bootstrap.servers": node.bootstrap, "group.id": "transactional"})
    producer.init_transactions(PATIENCE)
    for number, outcome in enumerate(["committed", "aborted"] * 2):
        producer.begin_transaction()
        producer.produce("ledger", outcome, str(number))
        producer.send_offsets_to_transaction([TopicPartition("codecs", 0, number)], member.consumer_group_metadata(), PATIENCE)
        producer.flush()
        end = producer.commit_transaction if outcome == "committed" else producer.abort_transaction
        end(PATIENCE)
    member.close()
    return [ask(f"consume ledger --from-beginning --isolation read_committed {SHORT}"),
            ask(f"consume ledger --from-beginning --isolation read_uncommitted {SHORT}"), ask_offsets("transactional")]


def broker_setting(node: Node) -> list[Question]:
    ottla(node, "broker config set max.connections=4321")
    return [ask("broker config get max.connections --json", "settings key value")]


def http_setting(node: Node) -> list[Question]:
    ottla(node, "broker config set http.produce=on")
    return [ask("broker config get http.produce --json", "settings key value")]


def queue(node: Node) -> list[Question]:
    """A share group that has accepted half of its records."""
    create(node, "jobs")
    ottla(node, "produce jobs", *numbered("job", 6))
    ottla(node, "group config set workers share.auto.offset.reset=earliest")
    ottla(node, "consume jobs --queue workers -n 3")
    return [ask("consume jobs --queue workers --exit")]


def dead_letters(node: Node) -> list[Question]:
    create(node, "dlq.jobs", "errors.deadletterqueue.group.enable=true")
    ottla(node, "group config set failing share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs "
                "errors.deadletterqueue.copy.record.enable=true")
    ottla(node, "consume jobs --queue failing --reject -n 2")
    letters = ask("consume dlq.jobs --from-beginning --exit")
    wait_for("the dead letters", lambda: len(letters.step.run(node).splitlines()) == 2, pause=0.5)
    return [letters, ask("consume jobs --queue failing --exit")]


def kept_topic(node: Node) -> list[Question]:
    create(node, "kept")
    ottla(node, "produce kept", *numbered("kept", 2))
    ottla(node, "topic delete kept --yes")
    return [ask("topic restore kept --json", "topic", NOT_IN_BACKUP), ask(f"consume kept --from-beginning {SHORT}", section=NOT_IN_BACKUP)]


def tiered_topic(node: Node) -> list[Question]:
    """The first two segments exist only in the object store."""
    create(node, "tiered", THREE_PER_SEGMENT, "remote.storage.enable=true", "local.retention.bytes=1")
    write_hourly(node, "tiered", [("key", value) for value in numbered("tiered", 8)])
    log = node.data / "tiered-0"
    wait_for("the upload", lambda: not any(int(segment.stem) < 6 for segment in log.glob("*.log")))
    return [ask(f"consume tiered --from-beginning {SHORT}")]


def schemas(node: Node) -> list[Question]:
    """All three formats with a record each, a reference, a compatibility level and a softly deleted subject."""
    def register(subject: str, file: str, text: str, options: str = "") -> None:
        (node.data.parent / file).write_text(text)
        ottla(node, f"schema register {subject} {file} {options}")
        (node.data.parent / file).unlink()

    register("avro", "pet.avsc", '{"type":"record","name":"Pet","fields":[{"name":"legs","type":"int"}]}')
    register("name", "name.proto", 'syntax = "proto3"; message Name { string given = 1; }')
    register("protobuf", "pet.proto", 'syntax = "proto3"; import "name.proto"; message Pet { Name name = 1; }',
             "--reference name.proto=name:1")
    register("json", "pet.json", '{"type":"object","properties":{"tame":{"type":"boolean"}}}')
    create(node, "typed")
    for subject, record in {"avro": '{"legs":4}', "protobuf": '{"name":{"given":"Rex"}}', "json": '{"tame":true}'}.items():
        ottla(node, f"produce typed --value-schema {subject}", record)
    ottla(node, "schema config avro --compatibility FULL")
    ottla(node, "schema delete json --yes")
    return [ask("consume typed --from-beginning --exit --decode"), ask("schema list --deleted --json"),
            ask("schema config avro --json")]


def schedule(node: Node) -> list[Question]:
    """One record is delivered, one waits for decades, and one is cancelled."""
    create(node, "reminders")
    ottla(node, f"topic create reminders.later -p 1 --deliver-to reminders -c schedule.replace=true -c schedule.delay.max.ms={CENTURY}")
    ottla(node, "produce reminders.later --key-separator : --at 2099-01-01T00:00:00Z", "waiting:in decades", "cancelled:never")
    ottla(node, "schedule cancel reminders.later --key cancelled --yes")
    ottla(node, "produce reminders.later --key-separator :", "delivered:at once")
    delivered = ask(f"consume reminders --from-beginning {SHORT}")
    wait_for("the delivery", lambda: delivered.step.run(node), pause=0.5)
    # A backup may hold an earlier progress, so a restored schedule may list the delivered record too.
    return [delivered, ask("consume reminders.later --from-beginning --exit --format %o|%k|%V:%v|%h%n"),
            ask("schedule records reminders.later --json", "records key offset due_ms", NOT_IN_BACKUP)]


def backup(node: Node) -> list[Question]:
    """The questions for every node are also put to a node that is restored from this backup."""
    ottla(node, "backup now")
    return []


def pin(node: Node) -> list[Question]:
    only_backup, = json.loads(ottla(node, "backup list --json"))["backups"]
    ottla(node, f"backup pin {only_backup['moment_ms']}")
    return [ask("backup list --json", "backups moment_ms pinned", NOT_IN_BACKUP)]


def topics_for_the_kill(node: Node) -> list[Question]:
    create(node, "unsynced")
    return []


def topics_for_the_power_failure(node: Node) -> list[Question]:
    create(node, "durable", "flush.on.ack=true")
    create(node, "rolled", f"segment.ms={HOUR // 2}")
    return []


#: In the order of writing, each with the feature level that a release needs for it.
BEFORE_THE_STOP: list[tuple[int, Callable[[Node], list[Question]]]] = [
    (1, identity), (1, codecs), (1, segments), (1, compaction), (1, topics), (1, committed_offsets), (1, topics_for_the_kill),
    (SECURITY, access), (SECURITY, transactions), (STORE, broker_setting), (STORE, queue), (STORE, tiered_topic),
    (WRITE_AHEAD, http_setting), (WRITE_AHEAD, topics_for_the_power_failure), (GROUPS, group_access),
    (SCHEMAS, dead_letters), (SCHEMAS, schemas), (SCHEDULES, schedule), (STORE, kept_topic), (STORE, backup), (SCHEMAS, pin),
]


def many_segments(node: Node) -> list[Question]:
    """An open log with more than 64 segments appends to its file of checksums instead of rewriting it."""
    write_hourly(node, "rolled", [("key", value) for value in numbered("segment", 70)])
    return [ask(f"consume rolled --offset @{FIRST_TIMESTAMP + 63 * HOUR} {SHORT}", section=AFTER_KILL)]


def durable_writes(node: Node) -> list[Question]:
    """The first few writes sync the segment, and the others sync the write-ahead log."""
    write_hourly(node, "durable", [("key", value) for value in numbered("durable", 12)])
    return [ask(f"consume durable --from-beginning {SHORT}", section=AFTER_KILL)]


def cut_durable_segment(node: Node) -> None:
    """Leaves the last records of a killed node only in its write-ahead log, as a power failure does."""
    directory = node.data / "durable-0"
    topic_id = base64.urlsafe_b64decode((directory / "partition.metadata").read_text().split()[-1] + "==")
    # From level 25 on, the write-ahead log also has entries of the coordinators' topics.
    positions = [entry.position for entry in write_ahead.entries(node.data) if entry.topic_id == topic_id]
    check(positions, "the write-ahead log must hold the topic `durable`")
    os.truncate(directory / f"{0:020}.log", min(positions))


def before_the_kill(node: Node, level: int) -> list[Question]:
    """A change of the metadata after the snapshot, records after the recovery point, and a transaction that stays open."""
    ottla(node, "topic alter unsynced --set max.message.bytes=234567")
    ottla(node, "produce unsynced", *numbered("acknowledged", 3))
    questions = [ask("topic describe unsynced --configs --json", "topics name configs key value", AFTER_KILL),
                 Question(AFTER_KILL, Step("produce unsynced --quiet", ["written after the upgrade"]))]
    if level >= SECURITY:
        producer = producer_of(node, {"transactional.id": "open", "log_level": 0})
        producer.init_transactions(PATIENCE)
        producer.begin_transaction()
        producer.produce("unsynced", "never committed")
        producer.flush()
        # The open transaction hides all later records until the coordinator aborts it, which it does when its id is used again.
        questions.append(Question(AFTER_KILL, Step("produce ledger --quiet --transactional-id open", ["aborts the open transaction"])))
    if level >= WRITE_AHEAD:
        questions += many_segments(node) + durable_writes(node)
    # The offsets are left out, because the transaction may also time out, and its marker then comes earlier.
    return [*questions, ask("consume unsynced --from-beginning --isolation read_committed --exit", section=AFTER_KILL)]
