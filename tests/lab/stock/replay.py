"""Takes the harness's place for three Apache Kafka brokers, to show whether a violation is a library's own fault.

The only faults are preferred elections, and kills, pauses and clean stops of one broker at a time. Unlike ottla, Kafka can lose records
with `acks=1` in an election or a clean stop, and the judge reports that.
"""

import os
import random
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from lab import calls, view, wire
from lab.cluster import Cluster
from lab.kafka import LEAN, QUICK_JVM, REPLICATED
from lab.proof import PATIENCE, check, freeze, wait_for
from lab.stock.draw import PARTITIONS, TOPICS, Plan

#: Longer than the brokers' session in `LEAN`.
PAUSE_S = 9
#: An election takes much less time than the restart of a broker.
ELECTIONS_PER_FAULT = 10


def replay(plan: Plan, seconds: int, program: Path, variables: dict[str, str], out: Path) -> list[str]:
    """Returns the lines of the program's verdict."""
    directory = out / "beside"
    directory.mkdir(parents=True)
    rng = random.Random(plan.seed)
    with Cluster(out, [*LEAN, *REPLICATED, *plan.node_settings()], kind="kafka", jvm=QUICK_JVM) as cluster:
        view.wait_until_live(cluster)
        process = subprocess.Popen([str(program), cluster.bootstrap, str(directory)], env=variables, stdin=subprocess.PIPE,
                                   stdout=subprocess.PIPE, text=True, start_new_session=True)
        assert process.stdout

        def tell(line: str) -> None:
            print(line, file=process.stdin, flush=True)

        try:
            check(process.stdout.readline() == "ready\n", "the stock clients did not start")
            until = time.monotonic() + seconds
            while time.monotonic() < until:
                for _ in range(ELECTIONS_PER_FAULT):
                    tell("spread-leaders nil")
                    elect_other_leaders(cluster, rng)
                    time.sleep(rng.uniform(0.5, 2))
                disturb(cluster, rng, tell)
            tell("finish")
            lines = process.stdout.read().splitlines()
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
    check(lines, "the stock clients gave no verdict")
    return lines


def elect_other_leaders(cluster: Cluster, rng: random.Random) -> None:
    numbers = [node.number for node in cluster.nodes]
    replicas = [rng.sample(numbers, len(numbers)) for _ in range(PARTITIONS)]
    address = cluster.node(1).address
    with calls.Connection(address, "replay") as connection:
        connection.insist(calls.reassign(TOPICS, replicas))
    with closing(wire.Client(address)) as client:
        client.elect_preferred()


def disturb(cluster: Cluster, rng: random.Random, tell: Callable[[str], None]) -> None:
    leaders = [leader for leader, _ in wait_for("a leader", lambda: view.led(cluster, TOPICS[0])).values()]
    node = cluster.node(rng.choice(leaders))
    fault = rng.choice(["kill", "pause", "stop"])
    tell(f"{fault} [{node.number}]")
    if fault == "kill":
        node.kill()
    elif fault == "stop":
        node.stop()
    else:
        freeze(node.process)
        time.sleep(PAUSE_S)
        node.process.send_signal(signal.SIGCONT)
    tell("mend nil")
    cluster.start(2 * PATIENCE)
    wait_for("all replicas are in sync", lambda: is_whole(cluster), pause=0.5)
    tell("whole")


def is_whole(cluster: Cluster) -> bool:
    answers = [view.partitions(node, topic) for node in cluster.nodes for topic in TOPICS]
    return all(answers) and all(len(isr) == len(cluster.nodes) for answer in answers for _, isr in answer.values())
