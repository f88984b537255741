"""The deterministic simulators of ottla-fault, such as `sim` (a cluster), `disks` (with damaged files) and `groups`."""

import os
import re
import subprocess
import time
from pathlib import Path

from lab.binaries import fault_binary
from lab.proof import check, say

EVENTS, STEPS = "faults and client operations in a history", "steps in a history"


def simulate(simulator: str, work: Path, seeds: int, first: int = 1) -> str:
    """Runs histories that must all be valid, and returns the report. The variable SEED overrides the first seed.

    From 1000 seeds on, the simulator also fails if some kind of event never happened. It writes the shortest failing histories to `work`.
    """
    command = [fault_binary(), simulator, "--seeds", str(seeds), "--seed", os.environ.get("SEED") or str(first), "--out", str(work)]
    began = time.monotonic()
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        say(done.stdout)
    check(done.returncode == 0, "a history broke a rule, or a kind of event never happened")
    say(f"{seeds} histories took {time.monotonic() - began:.0f} s")
    return done.stdout


def median(report: str, figure: str) -> int:
    return int(re.findall(rf"(?m)^{figure}: median (\d+)", report)[0])


def summary(seeds: int, repeated: int) -> str:
    """What a call of `simulate_and_repeat` with these numbers has shown."""
    return f"{seeds} histories are valid, and the first {min(seeds, repeated)} came out the same in another process"


def simulate_and_repeat(simulator: str, work: Path, seeds: int, repeated: int, first: int = 1) -> str:
    """Runs `seeds` histories and returns the report. The first `repeated` of them must come out the same in another process."""
    report = simulate(simulator, work, seeds, first)
    say(report)
    check(median(report, EVENTS) >= 300, f"the median history has only {median(report, EVENTS)} events")
    once = report if repeated >= seeds else simulate(simulator, work, repeated, first)
    check(once == simulate(simulator, work, min(repeated, seeds), first), "the same seeds produced different histories")
    return report
