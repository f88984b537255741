"""A node that is started with a command from the documentation, exactly as a user types it."""

import re
from collections.abc import Sequence
from pathlib import Path

from lab.proof import check
from lab.server import Server


class Typed(Server):
    """Runs the command in `directory`. The command chooses the address and the data directory, so the lab knows neither."""

    kind = "ottla"

    def __init__(self, directory: Path, words: Sequence[str], under: Sequence[str] = ()) -> None:
        super().__init__(directory, under=[*under, "env", f"--chdir={directory}"])
        self.words = list(words)

    def command(self) -> list[str]:
        return self.words

    def answers(self) -> bool:
        """Whether the node has logged its address, which becomes `bootstrap`."""
        if found := re.search(r"listening on ([^,\s]+)[,\s]", self.said()):
            self.bootstrap = found[1]
        return found is not None

    def stop_cleanly(self) -> None:
        code = self.stop()
        check(code == 0, f"the node did not stop cleanly (exit code {code}):\n{self.tail()}")
