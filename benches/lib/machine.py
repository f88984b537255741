"""What the kernel says of processes, and how the machine is brought into the same state before each measurement."""

import os
import platform
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def field(file: str, name: str) -> str:
    """A value in one of the `name: value` files of /proc."""
    pairs = (line.partition(":") for line in Path(file).read_text().splitlines())
    return next((value.strip() for key, _, value in pairs if key.strip() == name), "")


def mib(file: str, name: str) -> float:
    return int(field(file, name).split()[0]) / 1024


def describe() -> str:
    return (f"{os.cpu_count()} cores of {field('/proc/cpuinfo', 'model name')}, {mib('/proc/meminfo', 'MemTotal') / 1024:.0f} GiB, "
            f"Linux {platform.release().split('-')[0]}")


def cpu_seconds(pid: int) -> float:
    """User and system time of all threads, from the clock that clock_getcpuclockid(3) names: /proc counts in steps of 10 ms."""
    return time.clock_gettime((~pid << 3) | 2)


def thread_seconds(pid: int, name: str) -> float:
    """The CPU time of the threads whose names contain `name`."""
    nanoseconds = 0
    for path in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            if name in (path / "comm").read_text():
                nanoseconds += int((path / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def timeslices(pids: list[int]) -> Counter[Path]:
    """How often each thread of these processes was switched to."""
    counts: Counter[Path] = Counter()
    for path in (path for pid in pids for path in Path(f"/proc/{pid}/task").iterdir()):
        # The thread may just have exited.
        with suppress(FileNotFoundError, ProcessLookupError):
            counts[path] = int((path / "schedstat").read_text().split()[2])
    return counts


def evict(directory: Path) -> None:
    """Writes the large files of a directory out, and takes them out of the page cache."""
    os.sync()
    for descriptor in large_files(directory):
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def write_back(directory: Path) -> float:
    """Syncs the large files of a directory; the CPU seconds that this takes."""
    used = 0.0
    for descriptor in large_files(directory):
        before = time.thread_time()
        os.fdatasync(descriptor)
        used += time.thread_time() - before
    return used


def large_files(directory: Path) -> Iterator[int]:
    for path in directory.rglob("*"):
        try:
            if path.is_file() and path.stat().st_blocks * 512 > 1 << 20:
                with path.open("rb") as file:
                    yield file.fileno()
        except FileNotFoundError:
            continue


def touch_memory(size: int) -> None:
    """Uses and frees that much of the page cache. A virtual machine gives free pages back to its host, and whoever writes to one next
    pays for getting it again: several times the cost of the write. Anonymous memory would warm other pages than files get."""
    mebibytes = min(size >> 20, int(mib("/proc/meminfo", "MemAvailable")) // 2)
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(mebibytes):
            file.write(bytes(1 << 20))
