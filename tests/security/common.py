"""What the scripts of this directory share. They build on the helpers of tests/interop, which they find by importing this first."""

import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/interop/lib"))
# Brokers are sessions of their own: a script that is told to end must get to end them.
signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

#: For whatever must happen, on a busy machine.
PATIENCE_S = 60

T = TypeVar("T")


class Failed(Exception):
    """A promise is broken."""


def check(holds: object, problem: str) -> None:
    if not holds:
        raise Failed(problem)


def wait_for(what: str, found: Callable[[], T | None], pause: float = 0.05) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while not (result := found()):
        check(time.monotonic() < deadline, f"not in {PATIENCE_S} s: {what}")
        time.sleep(pause)
    return result


def setup(*parts: str) -> None:
    subprocess.run([ROOT / "tests/interop/lib/setup", *parts], check=True)


def print_table(rows: list[list[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in [rows[0], ["-" * width for width in widths], *rows[1:]]:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip())
