"""Runs field cases: scripts that each reproduce a problem that a user met, and exit with 0 if the build handles it correctly."""

import os
import subprocess
import sys
import time
from collections.abc import Sequence

from lab.binaries import binary, environment
from lab.install import PYTHON, install, need
from lab.proof import check, passed, say, shared


def run_cases(default: Sequence[str]) -> None:
    """Runs the cases that the command line names, or else the given ones, and prints one line for each."""
    directory, names = shared("cases", "CASES"), sys.argv[1:] or default
    install("python")
    need("kcat")
    variables = {**environment(), "OTTLA": binary(), "VENV": str(PYTHON.parents[1]), "PATH": f"{PYTHON.parent}:{os.environ['PATH']}"}
    wrong = []
    for name in names:
        began = time.monotonic()
        # `timeout` sends SIGTERM, which lets a case stop its nodes.
        done = subprocess.run(["timeout", "600", directory / name], env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, errors="replace")
        if done.returncode:
            wrong.append(name)
        last_line = done.stdout.strip().rpartition("\n")[2]
        say(f"{name:32} {'WRONG' if done.returncode else 'right'} {time.monotonic() - began:4.0f} s  {last_line}")
    check(not wrong, f"{len(wrong)} of {len(names)} cases are wrong: {', '.join(wrong)}")
    passed(f"{len(names)} cases")
