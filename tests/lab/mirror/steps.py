"""Lets a long proof go on after a failed check, so that one run shows every fault."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from lab.proof import Failed, check, passed, say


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
