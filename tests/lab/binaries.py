"""The programs under test. Each is named by one environment variable, and is built if that variable is not set."""

import functools
import lzma
import os
from pathlib import Path

from lab import ROOT, TARGET
from lab.proof import check, run, shared


def built(program: str, *selection: str) -> str:
    """Builds a program of the workspace with the release profile and returns its path."""
    run("cargo", "build", "--release", "--quiet", *selection, "--bin", program, cwd=ROOT, env=environment())
    return str(TARGET / "release" / program)


def named(variable: str) -> str | None:
    given = os.environ.get(variable)
    return os.path.abspath(given) if given else None


@functools.cache
def binary() -> str:
    return named("OTTLA_BIN") or built("ottla")


@functools.cache
def fault_binary() -> str:
    return named("OTTLA_FAULT_BIN") or built("ottla-fault", "--workspace")


def released() -> Path:
    """The directory of the released builds. Without it the proof is left out."""
    return shared("released", "RELEASED")


def released_binary(work: Path, build: str = "30a610b") -> str:
    """Unpacks a released build into `work`. The default is the first release, which knows only feature level 1."""
    packed, path = released() / build / "ottla.xz", work / f"ottla-{build}"
    check(packed.exists(), f"{packed} does not exist")
    path.write_bytes(lzma.decompress(packed.read_bytes()))
    path.chmod(0o755)
    return str(path)


def environment() -> dict[str, str]:
    """The environment without the OTTLA_* variables that a node would read as settings, and with profiles turned off."""
    return {name: value for name, value in os.environ.items() if not name.startswith("OTTLA_") or name == "OTTLA_PORTABLE"} | {"OTTLA_PROFILE": ""}
