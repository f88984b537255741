"""The parts of tests/prove: the catalogue, the scheduler, and the journal that lets a run be resumed."""

import functools
import hashlib
import json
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
from dataclasses import asdict, dataclass
from pathlib import Path

from lab import ROOT, TARGET, cases
from lab.binaries import binary, fault_binary
from lab.ports import port_range
from lab.proof import LEFT_OUT, check, output, say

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
    def runs_alone(self) -> bool:
        return self.schedule in ("alone", "builds")

    @property
    def is_check(self) -> bool:
        """Whether the release check runs it."""
        if self.is_case:
            return cases.is_checked(self.path.name)
        return self.area != "benches"

    def answers_to(self, name: str) -> bool:
        groups = {"all": True, "checks": self.is_check, "builds": self.schedule == "builds"}
        return groups.get(name, name in (self.name, self.area))

    def limit(self, is_full: bool) -> float:
        """The seconds after which the item counts as hung."""
        if self.is_case:
            return 300
        if is_full or self.area == "benches":
            return math.inf
        # Without OTTLA_BIN, any proof may have to build the release first.
        return 3600 if self.schedule == "builds" or "OTTLA_BIN" not in os.environ else 900


@dataclass
class Result:
    name: str
    verdict: str
    seconds: float = 0
    summary: str = ""


def declared_schedule(path: Path) -> str:
    found = re.search(r"(?m)^# schedule: (\w+)", path.read_text())
    schedule = found[1] if found else "ordinary"
    check(schedule in SCHEDULES, f"{path} declares the schedule `{schedule}`, which is not one of {', '.join(SCHEDULES)}")
    return schedule


def catalogue() -> list[Item]:
    """Every item. The gates are not among them, because CI runs them as a step of their own."""
    def programs(pattern: str) -> list[Path]:
        return [path for path in sorted(ROOT.glob(pattern)) if path.is_file() and not path.suffix]

    return [*(Item(path.parent.name, path, declared_schedule(path)) for path in programs("tests/proofs/*/*")),
            *(Item("cases", path, "alone" if path.name in cases.ALONE else "light") for path in cases.scripts()),
            *(Item("benches", path, "alone") for path in programs("benches/*") if path.name != "gates")]


@functools.cache
def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def inputs(item: Item) -> list[Path]:
    """The files whose change makes an item's result stale."""
    files = [item.path, Path(binary())]
    if re.search(r"fault_binary|lossy|lab\.(faults|simulators)|from lab import .*(faults|simulators)", item.path.read_text()):
        files.append(Path(fault_binary()))
    if item.schedule == "builds":
        # The Rust tests can change while the binaries stay the same.
        names = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.rs", "*Cargo.*", "tests/planted", cwd=ROOT)
        files += [ROOT / name for name in sorted(names.split("\0")) if (ROOT / name).is_file()]
    return files


class Journal:
    """The last result of each item, in a file beside its log, with a key that is made of the item's inputs."""

    def __init__(self, items: list[Item], is_full: bool) -> None:
        # The proofs must test the binaries that the keys describe, and must not build newer ones.
        os.environ.update(OTTLA_BIN=binary(), OTTLA_FAULT_BIN=fault_binary())
        self.keys: dict[Item, str] = {}
        for item in items:
            parts = [is_full, item.path.name in cases.OPEN, *map(digest, inputs(item))]
            self.keys[item] = hashlib.sha256(repr(parts).encode()).hexdigest()

    def file(self, item: Item) -> Path:
        return LOGS / f"{item.name}.json"

    def last(self, item: Item) -> tuple[str, Result]:
        try:
            fields = json.loads(self.file(item).read_text())
            return fields.pop("key"), Result(**fields)
        except (FileNotFoundError, json.JSONDecodeError):
            return "", Result(item.name, "NOT RUN", math.inf)

    def kept(self, item: Item) -> Result | None:
        key, result = self.last(item)
        return result if key == self.keys[item] and result.verdict in ACCEPTED else None

    def seconds(self, item: Item) -> float:
        return self.last(item)[1].seconds

    def add(self, item: Item, result: Result) -> None:
        self.file(item).write_text(json.dumps({"key": self.keys[item], **asdict(result)}))

    def forget(self) -> None:
        for item in self.keys:
            self.file(item).unlink(missing_ok=True)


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


def summary(verdict: str, lines: list[str]) -> str:
    """The last line of a proof, or the first line of the reason why it failed."""
    if verdict == "NO LONGER OPEN":
        return "the case passes; remove it from the open faults in tests/cases.toml"
    reasons = [line for line in lines if line.startswith("FAILED: ")] if verdict == "FAILED" else []
    return (reasons or lines or [""])[-1].removeprefix(f"{verdict}: ")[:160]


class Runner:
    """Runs items side by side as their schedules allow. At the end of its block it stops those that still run."""

    def __init__(self, is_full: bool, jobs: int, limit: float | None, arguments: list[str]) -> None:
        self.is_full, self.jobs, self.limit, self.arguments = is_full, jobs, limit, arguments
        self.is_live = jobs == 1
        self.places = 1 if self.is_live else 3 * jobs
        self.environment = {**os.environ, "PYTHONPATH": str(ROOT / "tests"), "PYTHONUNBUFFERED": "1",
                            "PROOF_SIZE": "full" if is_full else "small"}
        self.pool, self.stopping = ThreadPoolExecutor(self.places), threading.Event()

    def __enter__(self) -> "Runner":
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.pool.shutdown()

    def execute(self, item: Item, log: Path, environment: dict[str, str]) -> int | None:
        """Returns the exit code, or None if the item had to be stopped."""
        deadline = time.monotonic() + (self.limit or item.limit(self.is_full))
        # The output goes to a file, because a pipe would stay open for as long as any descendant of the proof lives.
        with open(log, "wb") as out, open(log, "rb") as back:
            try:
                process = subprocess.Popen([item.path, *self.arguments], stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=environment)
            except OSError as error:
                out.write(f"cannot start it: {error}\n".encode())
                return 126
            code = None
            try:
                while code is None and time.monotonic() < deadline and not self.stopping.wait(0.1):
                    code = process.poll()
                    if self.is_live:
                        sys.stdout.buffer.write(back.read())
                        sys.stdout.flush()
            finally:
                if code is None:
                    stop(process)
        return code

    def run(self, item: Item) -> Result:
        log, began = LOGS / f"{item.name}.log", time.monotonic()
        log.parent.mkdir(parents=True, exist_ok=True)
        if item.is_case:
            with port_range() as ports:
                code = self.execute(item, log, cases.variables(ports))
        else:
            code = self.execute(item, log, self.environment)
        if code is None:
            verdict = "TIMED OUT"
        else:
            verdict = cases.verdict(item.path.name, code) if item.is_case else {0: "passed", LEFT_OUT: "left out"}.get(code, "FAILED")
        seconds, lines = time.monotonic() - began, [line for line in log.read_text(errors="replace").splitlines() if line.strip()]
        if not self.is_live and not self.stopping.is_set():
            say("\n".join([f"== {item.name}: {verdict} ({seconds:.0f} s)", *([] if verdict in ACCEPTED else lines[-40:])]))
        return Result(item.name, verdict, seconds, summary(verdict, lines))

    def fits(self, item: Item, running: list[Item]) -> bool:
        if any(one.runs_alone for one in [item, *running]):
            return not running
        ordinary = sum(one.schedule == "ordinary" for one in [item, *running])
        return len(running) < self.places and ordinary <= self.jobs

    def all(self, items: list[Item]) -> Iterator[tuple[Item, Result]]:
        """Yields the results as they arrive."""
        waiting = list(items) if self.is_live else sorted(items, key=lambda item: SCHEDULES.index(item.schedule))
        running: dict[Future[Result], Item] = {}
        while waiting or running:
            for item in list(waiting):
                if self.fits(item, list(running.values())):
                    say(f"== {item.name}")
                    waiting.remove(item)
                    running[self.pool.submit(self.run, item)] = item
            for finished in wait(running, return_when=FIRST_COMPLETED).done:
                yield running.pop(finished), finished.result()
