"""What the proofs that move partitions between nodes have in common."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab import wire
from lab.cluster import Cluster
from lab.proof import check, run
from lab.steady import Load

CONFIG = ["min.insync.replicas=2", "leader.imbalance.check.interval.seconds=2", "log.retention.check.interval.ms=1000",
          "log.segment.delete.delay.ms=1000"]
LINE = b"x" * 999 + b"\n"
#: How long copying may take, in seconds.
PATIENCE = 600


def fill(binary: str, cluster: Cluster, megabytes: int, replicas: int) -> None:
    """Creates the topic `old` and writes the data that will have to be moved."""
    wire.ottla(binary, cluster.bootstrap, "topic", "create", "old", "-p", "12", "-r", str(replicas))
    producer = subprocess.Popen([binary, "produce", "old", "--bootstrap", cluster.bootstrap], stdin=subprocess.PIPE,
                                stdout=subprocess.DEVNULL)
    assert producer.stdin
    for _ in range(megabytes):
        producer.stdin.write(LINE * 1000)
    producer.stdin.close()
    check(producer.wait(PATIENCE) == 0, "the old data could not be written")


def apply(binary: str, cluster: Cluster, plan: Path, options: list[str]) -> None:
    run(binary, "reassign", "apply", plan, "--wait", *options, "--bootstrap", cluster.bootstrap, stdout=subprocess.DEVNULL,
        timeout=PATIENCE)


@contextmanager
def guarded(load: Load) -> Iterator[None]:
    """Stops the load and kills its cluster at the end of the block. After a failure it first prints the end of each node's log."""
    try:
        yield
    except BaseException:
        print(load.cluster.tail(15), flush=True)
        raise
    finally:
        load.is_over.set()
        load.cluster.kill()
