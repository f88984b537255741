"""Runs of `ottla-fault run`, which puts real nodes under faults and judges what the clients saw. See jepsen/README.md."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.binaries import binary, environment, fault_binary
from lab.install import need
from lab.proof import check, say

#: The columns of a table of runs. Each has a heading and a function that takes its value from a run's report.json.
Columns = dict[str, Callable[[Any], object]]


def met(event: str) -> Callable[[Any], object]:
    """A column that shows how often an event happened."""
    return lambda report: report["met"].get(event, 0)


def counted(name: str) -> Callable[[Any], object]:
    """A column that shows one of the checker's counts."""
    return lambda report: report["verdict"]["counts"][name]


LOG_COLUMNS: Columns = {
    "operations": counted("operations"),
    "acknowledged": counted("acknowledged"),
    "unclear": counted("ambiguous"),
    "leader changes": met("leader changes"),
    "deaths at work": lambda report: f"{met('deaths with work under way')(report)}/{met('deaths')(report)}",
    "truncations": met("truncations"),
    "recovery": lambda report: "never" if report["recovered_ms"] is None else f"{report['recovered_ms']} ms",
}


def install_network_tools() -> None:
    """Without root the harness cuts links with proxies, and needs no tools."""
    if os.getuid() == 0:
        need("nft", "nftables")
        need("ip", "iproute2")


def install_all_tools() -> None:
    install_network_tools()
    need("faketime")


def command(scenario: str, **options: object) -> list[str]:
    """The command for one run. Each keyword argument is an option of `ottla-fault run`."""
    words = [word for name, value in options.items() for word in (f"--{name}", str(value))]
    return [fault_binary(), "run", scenario, "--ottla", binary(), *words]


class Runs:
    """A series of runs, printed as a table. The history and the logs of a run that fails stay in the work directory."""

    def __init__(self, work: Path, columns: Columns = LOG_COLUMNS) -> None:
        self.work, self.columns = work, columns
        self.count = 0
        self.failed: list[str] = []

    def run(self, name: str, scenario: str, **options: object) -> None:
        out = self.work / name
        words = command(scenario, out=out, **options)
        if not self.count:
            self.print_row("run", "result", [*self.columns, "seconds"])
        self.count += 1
        began = time.monotonic()
        done = subprocess.run(words, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if (out / "report.json").exists():
            report = json.loads((out / "report.json").read_text())
            self.print_row(name, report["result"], [*(value(report) for value in self.columns.values()), round(time.monotonic() - began)])
        else:
            self.print_row(name, "not-run", [])
        if done.returncode:
            self.failed.append(name)
            say(f"{name} exited with {done.returncode}; its history and logs are in {out}\n{done.stdout}")
        else:
            shutil.rmtree(out)

    def print_row(self, name: str, result: str, cells: list[object]) -> None:
        figures = (f"{cell!s:>{max(len(heading), 8)}}" for heading, cell in zip([*self.columns, "seconds"], cells))
        say("  ".join([f"{name:<28}", f"{result:<14}", *figures]))

    def check(self) -> None:
        check(not self.failed, f"{len(self.failed)} of {self.count} runs are not valid: {' '.join(self.failed)}")


def seeds(count: int) -> range:
    """`count` seeds, starting at the value of the variable SEED."""
    check(count > 0, "there is nothing to run")
    first = int(os.environ.get("SEED") or 1)
    return range(first, first + count)


def nodes_and_faults() -> dict[str, str]:
    """The options that the variables NODES and FAULTS set."""
    return {"nodes": os.environ.get("NODES") or "3", "faults": os.environ.get("FAULTS") or "kill,pause,cut"}
