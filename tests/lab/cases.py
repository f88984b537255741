"""Field cases: scripts that each reproduce a problem that a user met. They exit with 0 (right), 1 (wrong) or 2 (could not run)."""

import os
import re
import tomllib
from pathlib import Path

from lab import ROOT, WORK
from lab.binaries import binary, environment
from lab.install import PYTHON, install, need
from lab.proof import check, has_shared, shared

LISTS = ROOT / "tests/cases.toml"
LISTED = tomllib.loads(LISTS.read_text())
EXCEPTED = set[str](LISTED["excepted"])
OPEN = set[str](LISTED["open"])
ALONE = set[str](LISTED["alone"])
#: The cases whose result the repository's own tests assert, each with those tests.
HELD: dict[str, list[str]] = {name: [tests] if isinstance(tests, str) else tests for name, tests in LISTED["held"].items()}
#: The programs that some cases call, each with its Debian package.
PROGRAMS = {"kcat": "kcat", "openssl": "openssl", "faketime": "faketime", "keytool": "default-jdk-headless",
            "mkfs.exfat": "exfatprogs", "mount.exfat-fuse": "exfat-fuse", "mkfs.ext4": "e2fsprogs", "cc": "gcc"}


def scripts() -> list[Path]:
    """The cases in the directory CASES (default: ../shared/cases), apart from the exceptions. A plain clone has none."""
    if not has_shared("cases", "CASES"):
        return []
    found = [path for path in sorted(shared("cases", "CASES").iterdir()) if path.is_file() and re.fullmatch(r"[\w-]+", path.name)]
    return [path for path in found if path.name not in EXCEPTED]


def is_checked(name: str) -> bool:
    """Whether the release check runs this case."""
    return name not in OPEN and name not in HELD


def prepare() -> None:
    """Builds and installs what the cases need."""
    unknown = (OPEN | ALONE | HELD.keys()) - {path.name for path in scripts()}
    check(not unknown or os.environ.get("CASES"), f"{LISTS} names cases that do not exist: {', '.join(sorted(unknown))}")
    binary()
    install("python", "node", "java")
    for program, package in PROGRAMS.items():
        need(program, package)


def variables(ports: range) -> dict[str, str]:
    """The environment of a case. Cases do not reserve their ports, so those that run side by side need separate ranges."""
    # With BOOTSTRAP, some cases would test that broker instead of this build.
    inherited = {name: value for name, value in environment().items() if name != "BOOTSTRAP"}
    return {**inherited, "OTTLA": binary(), "VENV": str(PYTHON.parents[1]), "PATH": f"{PYTHON.parent}:{os.environ['PATH']}",
            "NODE_PATH": str(WORK / "node/node_modules"), "CLIENT_JARS": str(WORK / "java/libs"),
            "PYTHONDONTWRITEBYTECODE": "1", "PORT": str(ports.start), "CASE_PORTS": f"{ports.start}-{ports.stop}"}


def verdict(name: str, code: int) -> str:
    if name in OPEN:
        return {0: "NO LONGER OPEN", 1: "known fault"}.get(code, "COULD NOT RUN")
    return {0: "passed", 1: "FAILED"}.get(code, "COULD NOT RUN")
