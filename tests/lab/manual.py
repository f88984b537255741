"""Runs the examples of a page of the manual."""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from lab import ROOT
from lab.binaries import binary, environment
from lab.install import PYTHON, install
from lab.node import Node
from lab.proof import PATIENCE, check, output, say


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def run_commands(text: str, variables: Mapping[str, str], work: Path) -> list[str]:
    """Runs the commands of the blocks of `console` in `text`, and compares the output where it is shown. Returns what each has printed."""
    steps = [step.partition("\n") for step in re.split(r"^\$ ", "".join(blocks(text, "console")), flags=re.MULTILINE)[1:]]
    check(steps, "the text has no commands")
    outputs = []
    for command, _, expected in steps:
        say(f"$ {command}")
        printed = output("bash", "-o", "pipefail", "-c", command, cwd=work, env=variables, timeout=PATIENCE)
        check(not expected or printed == expected, f"the page shows\n{expected}but the command printed\n{printed}")
        outputs.append(printed)
    return outputs


def run_page(path: str, programs: Sequence[str], node: Node, work: Path) -> int:
    """Saves the page's blocks of Python as `programs`, and runs its commands. Returns their number."""
    install("python")
    page = (ROOT / path).read_text()
    for name, source in zip(programs, blocks(page, "python"), strict=True):
        (work / name).write_text(source)
    (work / "ottla").symlink_to(binary())
    variables = {**environment(), "OTTLA_BOOTSTRAP": node.bootstrap, "PATH": f"{work}:{PYTHON.parent}:{os.environ['PATH']}"}
    return len(run_commands(page, variables, work))
