"""The parts of tests/prove: the catalogue and the scheduler."""

import math
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from lab import ROOT, TARGET, cases, optional
from lab.ports import port_range
from lab.proof import LEFT_OUT, NO_INPUT, check, say

LOGS = TARGET / "proofs"
#: The results that do not fail a run and need not be repeated.
ACCEPTED = ("passed", "known fault")
#: The values of a proof's line `# schedule:`, in the order in which they start. tests/README.md explains them.
SCHEDULES = ("ordinary", "light", "alone", "builds")
#: The time that a terminated proof has to stop its servers and remove its mounts and networks.
GRACE_SECONDS = 20


@dataclass(frozen=True)
class Item:
    """A proof, a field case or a benchmark."""

    area: str
    path: Path
    schedule: str

    @property
    def name(self) -> str:
        return f"{self.area}/{self.path.name}"

    @property
    def is_case(self) -> bool:
        return self.area == "cases"

    @property
    def compiles(self) -> bool:
        return self.schedule == "builds"

    @property
    def runs_alone(self) -> bool:
        return self.schedule in ("alone", "builds")

    @property
    def is_check(self) -> bool:
        """Whether the release check runs it."""
        if self.is_case:
            return cases.is_checked(self.path.name)
        return self.area != "benches"

    @property
    def runs_earlier_release(self) -> bool:
        return "released_binary" in self.path.read_text()

    @property
    def omissions(self) -> dict[optional.OptionalInput, str]:
        """The optional inputs that a proof uses, each with what the proof omits without it. Its lines `# without VARIABLE:` say so."""
        if self.is_case:
            return {}
        found = {optional.RELEASED: "earlier releases are debug builds of their commits"} if self.runs_earlier_release else {}
        for variable, omission in re.findall(r"(?m)^# without ([A-Z_]+): (.*)", self.path.read_text()):
            check(variable in optional.INPUTS, f"{self.path} names {variable}, which is not one of {', '.join(optional.INPUTS)}")
            found[optional.INPUTS[variable]] = omission
        return found

    def answers_to(self, name: str) -> bool:
        groups = {"all": True, "checks": self.is_check, "builds": self.compiles}
        return groups.get(name, name in (self.name, self.area))

    def limit(self, is_full: bool) -> float:
        """The seconds after which the item counts as hung."""
        if self.is_case:
            return 300
        if is_full or self.area == "benches":
            return math.inf
        if self.compiles:
            return 7200
        may_build_this_release = "OTTLA_BIN" not in os.environ
        return 3600 if may_build_this_release or self.runs_earlier_release else 900


@dataclass
class Result:
    name: str
    verdict: str
    seconds: float = 0
    summary: str = ""
    #: The processor time of the item and of the processes that it has waited for.
    cpu_seconds: float = 0


@dataclass(frozen=True)
class Exit:
    code: int
    cpu_seconds: float


def declared_schedule(path: Path) -> str:
    found = re.search(r"(?m)^# schedule: (\w+)", path.read_text())
    schedule = found[1] if found else "ordinary"
    check(schedule in SCHEDULES, f"{path} declares the schedule `{schedule}`, which is not one of {', '.join(SCHEDULES)}")
    return schedule


def catalogue() -> list[Item]:
    """Every item. The gates are not among the benchmarks, because the proof limits/request-costs runs them."""
    def programs(pattern: str) -> list[Path]:
        return [path for path in sorted(ROOT.glob(pattern)) if path.is_file() and not path.suffix]

    return [*(Item(path.parent.name, path, declared_schedule(path)) for path in programs("tests/proofs/*/*")),
            *(Item("cases", path, "alone" if path.name in cases.index().alone else "light") for path in cases.scripts()),
            *(Item("benches", path, "alone") for path in programs("benches/*") if path.name != "gates")]


def places(jobs: int) -> int:
    """How many items may run at a time, including the light ones."""
    return 1 if jobs == 1 else 3 * jobs


def fits(item: Item, running: list[Item], jobs: int) -> bool:
    """Whether the item may start beside those that are running."""
    if any(one.runs_alone for one in [item, *running]):
        return not running
    ordinary = sum(one.schedule == "ordinary" for one in [item, *running])
    return len(running) < places(jobs) and ordinary <= jobs


def in_starting_order(items: list[Item], jobs: int) -> list[Item]:
    return list(items) if jobs == 1 else sorted(items, key=lambda item: SCHEDULES.index(item.schedule))


def living() -> dict[int, tuple[int, str]]:
    """The parent and the start time of every process. The start time tells a process from a later one with the same id."""
    found = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError, IndexError):
            fields = Path("/proc", name, "stat").read_text(errors="replace").rpartition(")")[2].split()
            found[int(name)] = int(fields[1]), fields[19]
    return found


def with_descendants(known: dict[int, str]) -> dict[int, str]:
    """Those of these processes that still live, and their descendants, each with its start time."""
    processes = living()
    family = [pid for pid, (_, started) in processes.items() if known.get(pid) == started]
    for member in family:
        family.extend(pid for pid, (parent, _) in processes.items() if parent == member and pid not in family)
    return {pid: processes[pid][1] for pid in family}


def stop(process: subprocess.Popen[bytes]) -> None:
    """Lets a proof clean up, and then kills what is left of it. Its servers are not in its process group."""
    family = with_descendants({process.pid: living()[process.pid][1]})
    process.terminate()
    with suppress(subprocess.TimeoutExpired):
        process.wait(GRACE_SECONDS)
    # The proof's other threads may have started further clients meanwhile.
    for pid in with_descendants(family):
        with suppress(OSError):
            os.kill(pid, signal.SIGKILL)
    process.wait()


def reap(process: subprocess.Popen[bytes]) -> Exit | None:
    """Like `process.poll`, which does not report the processor time."""
    pid, status, usage = os.wait4(process.pid, os.WNOHANG)
    if not pid:
        return None
    process.returncode = os.waitstatus_to_exitcode(status)
    return Exit(process.returncode, usage.ru_utime + usage.ru_stime)


def verdict_of(item: Item, ended: Exit | None) -> str:
    if ended is None:
        return "TIMED OUT"
    if item.is_case:
        return cases.verdict(item.path.name, ended.code)
    return {0: "passed", LEFT_OUT: "left out", NO_INPUT: "no input"}.get(ended.code, "FAILED")


def summary(verdict: str, lines: list[str]) -> str:
    """The last line of a proof, or the first line of the reason why it failed."""
    if verdict == "NO LONGER OPEN":
        return "the case passes; remove it from the open faults in the index of the cases"
    reasons = [line for line in lines if line.startswith("FAILED: ")] if verdict == "FAILED" else []
    return (reasons or lines or [""])[-1].removeprefix(f"{verdict}: ")[:160]


class Runner:
    """Runs items side by side as their schedules allow. At the end of its block it stops those that still run."""

    def __init__(self, is_full: bool, jobs: int, limit: float | None, arguments: list[str]) -> None:
        self.is_full, self.jobs, self.limit, self.arguments = is_full, jobs, limit, arguments
        self.is_live = jobs == 1
        self.environment = {**os.environ, "PYTHONPATH": str(ROOT / "tests"), "PYTHONUNBUFFERED": "1",
                            "PROOF_SIZE": "full" if is_full else "small"}
        self.pool, self.stopping = ThreadPoolExecutor(places(jobs)), threading.Event()

    def __enter__(self) -> "Runner":
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.pool.shutdown()

    def execute(self, item: Item, log: Path, environment: dict[str, str]) -> Exit | None:
        """Returns None if the item had to be stopped."""
        deadline = time.monotonic() + (self.limit or item.limit(self.is_full))
        # The output goes to a file, because a pipe would stay open for as long as any descendant of the proof lives.
        with open(log, "wb") as out, open(log, "rb") as back:
            try:
                process = subprocess.Popen([item.path, *self.arguments], stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=environment)
            except OSError as error:
                out.write(f"cannot start it: {error}\n".encode())
                return Exit(126, 0)
            ended = None
            try:
                while ended is None and time.monotonic() < deadline and not self.stopping.wait(0.1):
                    ended = reap(process)
                    if self.is_live:
                        sys.stdout.buffer.write(back.read())
                        sys.stdout.flush()
            finally:
                if ended is None:
                    stop(process)
        return ended

    def run(self, item: Item) -> Result:
        log, began = LOGS / f"{item.name}.log", time.monotonic()
        log.parent.mkdir(parents=True, exist_ok=True)
        if item.is_case:
            with port_range() as ports:
                ended = self.execute(item, log, cases.variables(ports))
        else:
            ended = self.execute(item, log, self.environment)
        verdict = verdict_of(item, ended)
        seconds, lines = time.monotonic() - began, [line for line in log.read_text(errors="replace").splitlines() if line.strip()]
        if not self.is_live and not self.stopping.is_set():
            say("\n".join([f"== {item.name}: {verdict} ({seconds:.0f} s)", *([] if verdict in ACCEPTED else lines[-40:])]))
        return Result(item.name, verdict, seconds, summary(verdict, lines), ended.cpu_seconds if ended else 0)

    def all(self, items: list[Item]) -> Iterator[tuple[Item, Result]]:
        """Yields the results as they arrive."""
        waiting = in_starting_order(items, self.jobs)
        running: dict[Future[Result], Item] = {}
        while waiting or running:
            for item in list(waiting):
                if fits(item, list(running.values()), self.jobs):
                    say(f"== {item.name}")
                    waiting.remove(item)
                    running[self.pool.submit(self.run, item)] = item
            for finished in wait(running, return_when=FIRST_COMPLETED).done:
                yield running.pop(finished), finished.result()
