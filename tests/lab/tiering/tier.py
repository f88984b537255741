"""What a cluster says about its tiered topics, and the comparison of that with the objects in its store."""

import base64
import json
import struct
from collections.abc import Iterable
from typing import Any

from lab.mirror.site import CONFIG as SITE_CONFIG
from lab.mirror.site import EARLIEST, Site, split_batches
from lab.proof import PATIENCE, check, wait_for
from lab.tiering.stores import Store

#: The cache has its smallest size, so that repeated reads go to the store again.
CONFIG = [*SITE_CONFIG, "remote.log.manager.task.interval.ms=250", f"remote.storage.cache.bytes={16 << 20}", "log.segment.delete.delay.ms=100"]
#: Topic settings with which a light load uploads often and keeps almost nothing on the local disks.
EAGER = ["remote.storage.enable=true", "segment.ms=1000", "local.retention.ms=1000"]


def status(site: Site, noun: str = "remote") -> Any:
    """The output of `ottla remote status` or `ottla backup status`, healthy or not."""
    done = site.attempt(noun, "status", "--json")
    check(done.stdout, f"ottla {noun} status printed nothing: {done.stderr}")
    return json.loads(done.stdout)


def counter(site: Site, name: str) -> int:
    return sum(broker[name] for broker in status(site)["brokers"])


def own_prefix(site: Site, store: Store) -> str:
    """The beginning of the keys of the cluster's objects."""
    url: str = wait_for("the cluster has a prefix", lambda: status(site)["url"], pause=0.3)
    return url.removeprefix(store.url).strip("/") + "/"


def described(site: Site, topic: str) -> Any:
    return site.json("topic", "describe", topic)["topics"][0]


def topic_directory(site: Site, topic: str) -> str:
    """The name of the topic's directories below `tier` and `copies`."""
    return base64.urlsafe_b64decode(described(site, topic)["id"] + "==").hex()


def wait_until_remote(site: Site, topics: Iterable[str]) -> None:
    """Waits until the records that the topics have now have left the leaders' disks."""
    for (topic, index), end in site.ends(topics).items():
        wait_for(f"the local log of {topic}-{index} starts at {end}",
                 lambda: (described(site, topic)["partitions"][index].get("local_start_offset") or 0) >= end, 2 * PATIENCE, pause=0.5)


def chunk_records(chunk: bytes) -> bytes:
    """The batches of a chunk, as docs/formats/remote-objects.md describes it."""
    length, ending = struct.unpack(">Q6s", chunk[-14:])
    check(ending == b"\0\1OTCK", f"a chunk ends with {ending!r}")
    return chunk[:length]


def check_objects(site: Site, store: Store, topics: Iterable[str]) -> int:
    """After a sweep, each partition has one manifest, and chunks that hold each of its tiered batches exactly once.

    The prefix holds nothing else but its `owner`, one stamp and the mark of the last sweep, so the cluster must have no backups and too few
    chunks for a page. Returns the number of chunks.
    """
    prefix, count = own_prefix(site, store), 0
    stamps = set(store.keys(f"{prefix}sweeps/stamps/"))
    latest = {min(stamps, default=""), max(set(store.keys(f"{prefix}sweeps/")) - stamps, default="")}
    left = set(store.keys(prefix)) - {f"{prefix}owner", *latest}
    for topic in topics:
        description, name = described(site, topic), topic_directory(site, topic)
        for index, partition in enumerate(description["partitions"]):
            directory = f"{prefix}tier/{name}/{index}/"
            chunks, manifests = (sorted(key for key in left if key.startswith(directory) and key.endswith(kind)) for kind in (".chunk", ".manifest"))
            check(len(manifests) == 1, f"{topic}-{index} has {len(manifests)} manifests: {manifests[:4]}")
            start, end = site.offset((topic, index), EARLIEST), partition["remote_end_offset"]
            due = [one for one in site.batches((topic, index)) if one.end <= end]
            for key in chunks:
                held = [one for one in split_batches(chunk_records(store.get(key))) if one.end > start]
                check(held and held == due[:len(held)], f"{key} is an orphan or is damaged: it does not hold the next batches of {topic}-{index}")
                del due[:len(held)]
            check(not due, f"no chunk holds the last {len(due)} batches of {topic}-{index} below offset {end}")
            left -= {*chunks, *manifests}
            count += len(chunks)
    check(not left, f"{len(left)} objects belong to no partition: {sorted(left)[:5]}")
    return count
