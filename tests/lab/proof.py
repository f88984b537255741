"""What every proof needs: its size, a work directory, checks, and a way to report its result."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, NoReturn, TypeVar

#: The exit code of a proof that could not run because this machine lacks something, such as root or micromamba.
LEFT_OUT = 77
#: The exit code of a proof that has nothing to check because an optional input was not given.
NO_INPUT = 78
#: How long to wait for something that must happen, in seconds. It allows for a busy machine.
PATIENCE = 60
#: tests/prove asks for the small size unless it is given --full. A command that is run directly has its full size.
IS_FULL = os.environ.get("PROOF_SIZE", "full") == "full"

T = TypeVar("T")
Size = TypeVar("Size", int, float, str)


class Failed(Exception):
    """A promise is broken, or a program that the proof needs has failed."""


def size(variable: str, *, small: Size, full: Size) -> Size:
    """The value of the environment variable if it is set, and otherwise the value for the size of this run."""
    if given := os.environ.get(variable):
        return type(full)(given)
    return full if IS_FULL else small


def say(text: str) -> None:
    print(text, flush=True)


def passed(summary: str) -> None:
    """Prints the last line of a proof, which the runner shows in its table."""
    say(f"passed: {summary}")


def left_out(reason: str) -> NoReturn:
    say(f"left out: {reason}")
    sys.exit(LEFT_OUT)


def check(holds: object, problem: str) -> None:
    if not holds:
        raise Failed(problem)


def wait_for(what: str, found: Callable[[], T | None], patience: float = PATIENCE, pause: float = 0.05) -> T:
    """Calls `found` until its result is true, and returns that result."""
    deadline = time.monotonic() + patience
    while not (result := found()):
        check(time.monotonic() < deadline, f"not in {patience} s: {what}")
        time.sleep(pause)
    return result


def run(*words: object, **options: Any) -> None:
    """Runs a program that must succeed, and lets it print. The options are those of `subprocess.run`."""
    sys.stdout.flush()
    command = [str(word) for word in words]
    code = subprocess.run(command, **options).returncode
    check(code == 0, f"{textwrap.shorten(' '.join(command), 200)} exited with {code}")


def output(*words: object, **options: Any) -> str:
    """Runs a program that must succeed, and returns its standard output."""
    command = [str(word) for word in words]
    done = subprocess.run(command, capture_output=True, text=True, **options)
    check(done.returncode == 0, f"{' '.join(command)} exited with {done.returncode}:\n{done.stdout[-500:]}{done.stderr[-1000:]}")
    return str(done.stdout)


def print_table(rows: list[list[str]]) -> None:
    """The first row is the heading."""
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in [rows[0], ["-" * width for width in widths], *rows[1:]]:
        say("  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip())


#: The process groups of the servers that were launched, each with its data directory.
LAUNCHED: dict[subprocess.Popen[bytes], Path] = {}


def kill_group(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def freeze(process: subprocess.Popen[Any]) -> None:
    """Returns when all threads of the process have stopped. On a busy machine, they can run for a while after SIGSTOP."""
    process.send_signal(signal.SIGSTOP)
    if process.returncode is None:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def kill_servers(below: Path = Path("/")) -> None:
    for process, data in list(LAUNCHED.items()):
        if data.absolute().is_relative_to(below):
            kill_group(process)


@contextmanager
def workdir(keep_on_failure: bool = True) -> Iterator[Path]:
    """A temporary directory. At the end of the block, servers that keep their data in it are killed and it is removed."""
    path = Path(tempfile.mkdtemp(prefix=f"ottla-{Path(sys.argv[0]).name}-"))
    keep = False
    try:
        yield path
    except SystemExit as ending:
        keep = keep_on_failure and ending.code not in (None, 0, LEFT_OUT, NO_INPUT)
        raise
    except Exception:
        keep = keep_on_failure
        raise
    finally:
        kill_servers(path)
        if keep:
            say(f"data and logs are kept in {path}")
        else:
            shutil.rmtree(path, ignore_errors=True)


def report(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    """Makes the reason for a failure the last thing that a proof prints."""
    sys.stdout.flush()
    if isinstance(error, Failed):
        traceback.print_tb(trace, limit=-4)
        print(f"FAILED: {error}", file=sys.stderr)
    else:
        traceback.print_exception(kind, error, trace)


sys.excepthook = report
# Servers run in sessions of their own, so a proof that is terminated has to unwind in order to kill them.
signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
