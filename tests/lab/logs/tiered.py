"""Logs whose records are only in the object store."""

from lab.disks.contents import split
from lab.logs import compacted
from lab.logs.stage import Stage
from lab.logs.topic import SEGMENT_BYTES, TENTH, Topic, pairs
from lab.proof import check
from lab.tiering.stores import Directory
from lab.tiering.tier import chunk_records, own_prefix, wait_until_remote

#: The smallest size that a node accepts.
CACHE_BYTES = 16 << 20


def upload(topic: Topic) -> None:
    topic.alter("cleanup.policy=delete", "remote.storage.enable=true", "local.retention.ms=200")
    wait_until_remote(topic.brokers, [topic.name])


def chunks(topic: Topic, store: Directory) -> list[bytes]:
    """The batches of each chunk, in the order of their offsets."""
    return [chunk_records(store.get(key)) for key in sorted(store.keys(own_prefix(topic.brokers, store))) if key.endswith(".chunk")]


def absent_store(stage: Stage) -> None:
    """The log has several leader epochs. The store is absent when the readers start, and slow when it is back."""
    brokers = stage.brokers()
    store = brokers.add_store()
    topic = Topic(brokers.start(), {"segment.bytes": SEGMENT_BYTES})
    for _ in range(3):
        topic.write_singly(pairs(range(8), TENTH))
        brokers.restart()
    upload(topic)
    epochs = {batch.epoch for chunk in chunks(topic, store) for _, batch in split(chunk)}
    check(len(epochs) == 3, f"the store has the leader epochs {epochs}")
    brokers.limit_downloads(SEGMENT_BYTES)
    away = store.path.rename(store.path.with_name("away"))
    # The file keeps the node from creating the directory again.
    store.path.touch()
    unreadable = topic.forget(range(topic.end()))
    with stage.reading(topic) as readers:
        readers.wait_for_partitions()
        readers.rest()
        topic.due |= unreadable
        store.path.unlink()
        away.rename(store.path)


def empty_batches(stage: Stage) -> None:
    """The topic was compacted before it was tiered."""
    brokers = stage.brokers()
    store = brokers.add_store()
    topic = compacted.with_emptied_segment_ends(brokers.start())
    for record in pairs(["twice"] * 3 + ["last"]):
        topic.write([record], is_idempotent=True)
    compacted.compact(topic)
    upload(topic)
    empty = {batch.offsets.start for chunk in chunks(topic, store) for _, batch in split(chunk) if not batch.records}
    check(empty >= {9, 19, 32, 33}, f"the store has empty batches at {empty}")
    stage.read(topic)


def small_cache(stage: Stage) -> None:
    """One chunk ends with an empty batch. The next one fills the cache, so the broker never has both."""
    brokers = stage.brokers([f"remote.storage.cache.bytes={CACHE_BYTES}"])
    store = brokers.add_store()
    topic = compacted.with_emptied_end(brokers.start())
    topic.alter("cleanup.policy=delete", f"max.message.bytes={2 * CACHE_BYTES}", "segment.bytes")
    topic.produce(pairs(["large"], CACHE_BYTES))
    upload(topic)
    *_, small, large = chunks(topic, store)
    check(not [*split(small)][-1][1].records and len(large) > CACHE_BYTES, "the chunks are not as planned")
    stage.read(topic)


KINDS = [absent_store, empty_batches, small_cache]
