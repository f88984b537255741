"""The inputs from outside the repository. Each is a directory that a variable names, and a plain clone has none of them."""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from lab.proof import NO_INPUT, check, say


@dataclass(frozen=True)
class OptionalInput:
    variable: str
    contents: str
    #: A pattern that matches a file in the right directory. Without one, any directory will do.
    expected: str = ""

    def directory(self) -> Path | None:
        """Returns None if the variable is not set, and fails if it names anything but such a directory."""
        if not (given := os.environ.get(self.variable)):
            return None
        path = Path(given).resolve()
        cure = f"let it name a directory with {self.contents}, or unset it"
        check(path.is_dir(), f"{self.variable} names {given}, which is not a directory; {cure}")
        check(not self.expected or any(path.glob(self.expected)), f"{self.variable} names {given}, which has no {self.expected}; {cure}")
        return path

    def required(self) -> Path:
        """The directory, for a proof that can check nothing without it. If the variable is not set, the proof exits."""
        if directory := self.directory():
            return directory
        say(f"no input: {self.variable} is not set")
        sys.exit(NO_INPUT)


CASES = OptionalInput("CASES", "field cases")
RELEASED = OptionalInput("RELEASED", "the binaries and data of earlier releases", "*/ottla.xz")
DASHBOARDS = OptionalInput("DASHBOARDS", "public Grafana dashboards for Kafka")
STOCK_CONFIGS = OptionalInput("STOCK_CONFIGS", "Kafka's own configuration files", "*/server.properties")
#: By the name of their variable.
INPUTS = {one.variable: one for one in (CASES, RELEASED, DASHBOARDS, STOCK_CONFIGS)}
