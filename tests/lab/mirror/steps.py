"""Lets a long proof go on after a failed check, so that one run shows every fault."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from lab.proof import PATIENCE, Failed, check, passed, say


def wait_for_none(what: str, obstacles: Callable[[], object], patience: float = PATIENCE) -> None:
    """Waits until `obstacles` returns nothing. A failure shows its last result."""
    deadline = time.monotonic() + patience
    while left := obstacles():
        check(time.monotonic() < deadline, f"not in {patience} s: {what}: {left}")
        time.sleep(0.4)


class Steps:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.failures: list[str] = []

    def note(self, text: str) -> None:
        say(f"{time.monotonic() - self.began:5.1f} s  {text}")

    @contextmanager
    def __call__(self, promise: str) -> Iterator[None]:
        """A check that fails in the block ends only the block."""
        try:
            yield
        except Failed as failure:
            self.failures.append(promise)
            self.note(f"WRONG: {promise}: {failure}")
        else:
            self.note(promise)

    def finish(self, summary: str) -> None:
        check(not self.failures, f"these promises are broken: {'; '.join(self.failures)}")
        passed(summary)
