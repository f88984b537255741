"""Runs the examples of a page of the manual."""

import os
import re
from collections.abc import Sequence
from pathlib import Path

from lab import ROOT
from lab.binaries import binary, environment
from lab.install import PYTHON, install
from lab.node import Node
from lab.proof import PATIENCE, check, output, say


def run_page(path: str, programs: Sequence[str], node: Node, work: Path) -> int:
    """Saves the page's blocks of Python as `programs`, and runs the commands of its blocks of `console`. Returns their number."""
    def blocks(language: str) -> list[str]:
        return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / path).read_text(), re.MULTILINE | re.DOTALL)

    install("python")
    steps = [step.partition("\n") for step in re.split(r"^\$ ", "".join(blocks("console")), flags=re.MULTILINE)[1:]]
    check(steps, "the page has no commands")
    for name, source in zip(programs, blocks("python"), strict=True):
        (work / name).write_text(source)
    (work / "ottla").symlink_to(binary())
    variables = {**environment(), "OTTLA_BOOTSTRAP": node.bootstrap, "PATH": f"{work}:{PYTHON.parent}:{os.environ['PATH']}"}
    for command, _, expected in steps:
        say(f"$ {command}")
        printed = output("bash", "-o", "pipefail", "-c", command, cwd=work, env=variables, timeout=PATIENCE)
        check(not expected or printed == expected, f"the page shows\n{expected}but the command printed\n{printed}")
    return len(steps)
