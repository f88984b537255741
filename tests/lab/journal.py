"""The results that tests/prove keeps, and the inputs whose change makes a result stale."""

import functools
import hashlib
import json
import os
import re
from dataclasses import asdict
from fnmatch import fnmatchcase
from pathlib import Path

from lab import ROOT, cases
from lab.binaries import binary, fault_binary, named
from lab.proof import check, output
from lab.runner import ACCEPTED, LOGS, Item, Result

USES_FAULT_BINARY = r"fault_binary|lossy|lab\.(faults|simulators)|from lab import .*(faults|simulators)"
#: The binary that the caller has named. A journal sets the variable later.
GIVEN_BINARY = named("OTTLA_BIN")


@functools.cache
def repository() -> list[str]:
    """The files that git tracks or would add."""
    names = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=ROOT).split("\0")
    return sorted(name for name in set(names) if (ROOT / name).is_file())


@functools.cache
def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


@functools.cache
def uncommitted() -> set[str]:
    changed = output("git", "diff", "-z", "--name-only", "HEAD", cwd=ROOT)
    new = output("git", "ls-files", "-z", "--others", "--exclude-standard", cwd=ROOT)
    return {*changed.split("\0"), *new.split("\0")}


@functools.cache
def compiler() -> str:
    return output("rustc", "--version", cwd=ROOT)


def declared_inputs(item: Item) -> list[str]:
    """The patterns in the lines `# inputs:` of a proof that compiles Rust."""
    patterns = " ".join(re.findall(r"(?m)^# inputs: (.*)", item.path.read_text())).split()
    check(patterns, f"{item.path} compiles Rust, so it needs a line `# inputs:`")
    return patterns


def matching(patterns: list[str]) -> list[str]:
    return [name for name in repository() if any(fnmatchcase(name, pattern) for pattern in patterns)]


def inputs(item: Item, is_full: bool) -> list[object]:
    """What a result depends on besides the item's own file."""
    if item.compiles:
        # The release binary is not an input, because it contains the commit and so changes with every one.
        names = repository() if is_full else matching(declared_inputs(item))
        found: list[object] = [compiler(), *((name, digest(ROOT / name)) for name in names)]
        text = item.path.read_text()
        if '"clone"' in text:
            # This proof tests the last commit, so a pass beside uncommitted changes says nothing about them.
            found.append(sorted(uncommitted().intersection(names)))
        if GIVEN_BINARY and "benches/gates" in text:
            # The gates then measure that binary, whatever the sources are.
            found.append(digest(Path(GIVEN_BINARY)))
        return found
    programs = [binary()]
    if re.search(USES_FAULT_BINARY, item.path.read_text()):
        programs.append(fault_binary())
    return [digest(Path(program)) for program in programs]


def key(item: Item, is_full: bool) -> str:
    # A pass without an optional input says nothing about a run with it.
    directories = [one.directory() for one in item.omissions]
    parts = [is_full, item.path.name in cases.index().open, digest(item.path), directories, *inputs(item, is_full)]
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:32]


class Journal:
    """The last result of each item, in a file beside its log, with a key that is made of the item's inputs."""

    def __init__(self, items: list[Item], is_full: bool) -> None:
        if not all(item.compiles for item in items):
            # The proofs must test the binaries that the keys describe, and must not build newer ones.
            os.environ.update(OTTLA_BIN=binary(), OTTLA_FAULT_BIN=fault_binary())
        self.keys = {item: key(item, is_full) for item in items}

    def file(self, item: Item) -> Path:
        return LOGS / f"{item.name}.json"

    def kept(self, item: Item) -> Result | None:
        """The result of the last run in this checkout, if that had the present inputs and spares the item another run."""
        try:
            fields = json.loads(self.file(item).read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            return None
        return Result(**fields) if fields.pop("key") == self.keys[item] and fields["verdict"] in ACCEPTED else None

    def add(self, item: Item, result: Result) -> None:
        self.file(item).parent.mkdir(parents=True, exist_ok=True)
        self.file(item).write_text(json.dumps({"key": self.keys[item], **asdict(result)}))

    def forget(self) -> None:
        for item in self.keys:
            self.add(item, Result(item.name, "NOT RUN"))
