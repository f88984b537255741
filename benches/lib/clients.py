"""The programs that make load, and what they print."""

import csv
import json
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from lab import WORK
from lab.install import once
from lab.proof import Failed

from . import TOOLS, run
from .programs import tool
from .servers import Nats, Server, eventually

#: For librdkafka and the Java client alike.
BATCHING = ("acks=-1", "linger.ms=5", "batch.size=1000000")


@dataclass
class Work:
    """What a client has done. Only `replay` tells more than records and seconds."""

    records: int
    seconds: float
    p99_ms: float = 0
    longest_gap_s: float = 0
    records_by_second: list[int] = field(default_factory=list)


@cache
def text() -> Path:
    """A megabyte that compresses as the JSON of services does."""
    chance, words = random.Random(1), "order payment user cart item page click session token cache queue retry".split()
    path = TOOLS / "text"
    content = "".join(f'"{chance.choice(words)}":"{chance.choice(words)} {chance.randrange(1000)}",' for _ in range(60_000))
    once("bench-text", [content], lambda: path.write_text(content))
    return path


def replay(server: Server, topic: str, **options: object) -> Work:
    """`options` are those of `replay --help`."""
    flags = [f"--{name}" if value is True else f"--{name}={value}" for name, value in options.items()]
    printed = run(tool("replay"), "--brokers", server.addresses, "--topic", topic, "--text", text(), *flags, timeout=86_400)
    return Work(**json.loads(printed))


def ready_topic(server: Server, partitions: int = 1, config: Sequence[str] = (), **batch: object) -> str:
    """A new topic whose partitions have each taken a batch, by default of one record: their files are made, their leaders lead."""
    topic = server.create(partitions, config)
    if not isinstance(server, Nats):
        first = batch or {"records": 1, "keys": True}
        eventually("leaders", lambda: replay(server, topic, partitions=partitions, requests=partitions, **first))
    return topic


def plain(server: Server) -> list[object]:
    return [TOOLS / "rdkafka_performance", "-b", server.addresses]


def produce(server: Server, topic: str, size: int, count: int, way: Sequence[object] = ()) -> Work:
    """With the benchmark program of librdkafka, or of NATS. `way` stands for the words of `plain`."""
    if isinstance(server, Nats):
        return nats_bench(server, "pub", "async", topic, "--stream", topic, "--size", size, "--msgs", count)
    settings = [f"-X{pair}" for pair in BATCHING]
    printed = run(*(way or plain(server)), "-P", "-q", "-t", topic, "-s", size, "-c", count, *settings)
    return Work(count, number(rf"{count} delivered \(offset -?\d+, 0 failed\) in (\d+)ms", printed) / 1000)


def consume(server: Server, topic: str, count: int, way: Sequence[object] = ()) -> Work:
    if isinstance(server, Nats):
        return nats_bench(server, "ordered", "--stream", topic, "--msgs", count)
    # By default librdkafka stops fetching for a second whenever its queue is full.
    printed = run(*(way or plain(server)), "-C", "-q", "-t", topic, "-p", 0, "-o", "beginning", "-c", count,
                  "-Xfetch.queue.backoff.ms=1")
    return Work(int(number(r"(\d+) messages \(", printed)), number(r"consumed in (\d+)ms", printed) / 1000)


def nats_bench(server: Nats, *words: object) -> Work:
    figures = server.home / "bench.csv"
    server.admin("bench", "js", *words, "--no-progress", "--csv", figures)
    row = next(csv.DictReader(figures.read_text().splitlines()))
    return Work(int(row["MsgCount"]), float(row["DurationSecs"]))


def produce_with_java(server: Server, topic: str, size: int, count: int) -> Work:
    """With kafka-producer-perf-test. Its values come from a file: making random ones would take most of its time."""
    values = server.home / "values"
    values.write_bytes(text().read_bytes()[:size])
    printed = run("java", "-Xmx512M", "-cp", f"{WORK}/tools/*", "org.apache.kafka.tools.ProducerPerformance", "--topic", topic,
                  "--num-records", count, "--payload-file", values, "--throughput", -1, "--bootstrap-server", server.addresses,
                  "--command-property", *BATCHING)
    return Work(count, count / number(rf"{count} records sent, ([\d.]+) records/sec", printed))


def latencies(server: Server, topic: str, rate: int, seconds: float) -> list[float]:
    """Milliseconds from when a record of 100 bytes was due until a consumer had it, in the order of the records."""
    probe = TOOLS / ("nats-latency" if isinstance(server, Nats) else "latency")
    return [int(line) / 1000 for line in run(probe, server.addresses, topic, rate, int(rate * seconds)).split()]


def acknowledgements(server: Server, topic: str, rate: int, seconds: float, in_flight: int) -> tuple[Work, list[float]]:
    """Writes keyed records of 1 KiB. Also returns the milliseconds from when each was due until it was acknowledged."""
    printed = run(TOOLS / "acknowledgements", server.addresses, topic, rate, int(rate * seconds), in_flight, timeout=300 + 10 * seconds)
    taken = [int(line) / 1000 for line in printed.split()]
    return Work(len(taken), max(index / rate + ms / 1000 for index, ms in enumerate(taken, 1))), taken


def number(pattern: str, printed: str) -> float:
    """The last match of a pattern with one group."""
    found = re.findall(pattern, printed)
    if not found:
        raise Failed(f"expected {pattern} in: {printed[-500:]}")
    return float(found[-1].replace(",", ""))
