"""The violations that a library also causes against Apache Kafka. Pure.

Each has a row in "Known faults of client libraries" in docs/works-with.md. Before you add one, reproduce it against Kafka.
"""

import math

from lab.stock.draw import IDEMPOTENT
from lab.stock.history import History, Producer, Record
from lab.stock.judge import Violation, pending_until


def call_timeout_s(producer: Producer) -> float:
    """kafka-python drops a request if the transaction coordinator refuses the connection, so its application must give up on a call."""
    if producer.library == "kafka-python" and producer.settings.transactional_id is not None:
        return 20
    return math.inf


def never_sends_again(producer: Producer) -> bool:
    """kafka-python gets no new producer id after a retried batch has expired."""
    is_affected = producer.library == "kafka-python" and producer.settings == IDEMPOTENT
    return is_affected and any("Expiring" in error for error in producer.errors)


def explanation(violation: Violation, history: History) -> str | None:
    producer = violation.client
    if isinstance(producer, Producer) and producer.library == "kafkajs":
        return of_kafkajs(violation, producer, history)
    return None


def of_kafkajs(violation: Violation, producer: Producer, history: History) -> str | None:
    if violation.rule == "stuck" and has_leaked_a_lock(producer) and may_have_met_a_fault(producer, history):
        return "KafkaJS leaks its lock for a broker"
    record = violation.record
    if record is None:
        return None
    if violation.overtaken_by and violation.overtaken_by.sent_at < pending_until(record):
        return "KafkaJS reorders overlapping sends"
    if not may_have_met_a_fault(producer, history):
        return None
    if violation.rule == "lost" and record.offset is None:
        return "KafkaJS skips a partition whose leader has moved"
    is_missing = violation.rule in ("lost", "misplaced", "torn-transaction")
    if producer.settings.idempotent and (violation.rule == "duplicate" or (is_missing and was_taken_for_a_retry(record, producer, history))):
        return "KafkaJS reuses sequence numbers after a failed request"
    return None


def has_leaked_a_lock(producer: Producer) -> bool:
    """KafkaJS keeps one lock for each broker id.

    If its bootstrap broker dies during a metadata request, it can assign the dead broker's id to a live one. A send that is under way
    to the live broker then releases the wrong lock.
    """
    return producer.settings.idempotent and any("KafkaJSLockTimeout" in error for error in producer.errors[-1:])


def was_taken_for_a_retry(record: Record, producer: Producer, history: History) -> bool:
    """Whether the record was acknowledged with the offset of another record of the same producer, which may have been aborted."""
    values = {one.value for one in producer.records}
    place = (record.topic, record.partition, record.offset)
    return any((one.topic, one.partition, one.offset) == place and one.value in values for one in [*history.stored, *history.aborted])


def may_have_met_a_fault(producer: Producer, history: History) -> bool:
    """If not, any failed request is the broker's fault, and so is whatever the library makes of it."""
    return history.calm_since is None or producer.started_at < history.calm_since
