"""The kinds of files in a data directory, and the ways in which a disk damages them."""

import os
import random
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from lab.disks.contents import UNCOVERED_BYTES, split
from lab.proof import check

FLIPPED, ZEROED, CUT, REMOVED = DAMAGES = ("flipped bit", "zeroed sector", "cut", "removed")
SECTOR_BYTES = 512
#: The magic, the version and the kind with which a frame of the quorum's log begins if it holds a vote.
VOTE_FRAME = re.compile(rb"OTRL.\x03", re.DOTALL)


@dataclass(frozen=True)
class Kind:
    name: str
    #: Matches the path below the directory of the log or of the node.
    pattern: str
    damages: tuple[str, ...] = DAMAGES
    #: Only a log with aborted transactions has such a file.
    needs_aborts: bool = False

    def files(self, directory: Path) -> list[Path]:
        found = sorted(path for path in [directory, *directory.rglob("*")] if re.fullmatch(self.pattern, str(path.relative_to(directory))))
        return found[:-1] if self is SEALED else found[-1:] if self is ACTIVE else found


SEALED, ACTIVE = Kind("sealed segment", r"\d+\.log"), Kind("active segment", r"\d+\.log")
LOG_DIRECTORY = Kind("log directory", r"\.", (REMOVED,))
LOG_KINDS = [
    SEALED, ACTIVE, LOG_DIRECTORY,
    Kind("offset index", r"\d+\.index"),
    Kind("time index", r"\d+\.timeindex"),
    Kind("transaction index", r"\d+\.txnindex", needs_aborts=True),
    Kind("transaction flag", "has-aborted-transactions", (REMOVED,), needs_aborts=True),
    Kind("producer snapshot", r"\d+\.snapshot"),
    Kind("leader epochs", "leader-epoch-checkpoint"),
    Kind("partition.metadata", r"partition\.metadata"),
    Kind("checksums of a log", "checksums"),
]

JOURNAL, IDENTITY = Kind("partition journal", "partition-journal"), Kind("meta.properties", r"meta\.properties")
MARKER = Kind("clean-stop marker", r"\.kafka_cleanshutdown")
QUORUM_LOG, VOTE = Kind("quorum log", r"raft/log/\d+\.log"), Kind("quorum vote", r"raft/log/\d+\.log", (FLIPPED, ZEROED))
QUORUM_SNAPSHOT = Kind("quorum snapshot", r"raft/snapshots/\d+\.snapshot")
QUORUM_KINDS = [QUORUM_LOG, VOTE, QUORUM_SNAPSHOT]
#: A node can do without any of these files, so one round damages all of them.
DISPENSABLE_KINDS = [
    Kind("recovery points", "recovery-point-offset-checkpoint"),
    Kind("high watermarks", "replication-offset-checkpoint"),
    Kind("log start offsets", "log-start-offset-checkpoint"),
    Kind("cleaner checkpoint", "cleaner-offset-checkpoint"),
    Kind("checksums of a directory", "checksums"),
    Kind("copy of meta.properties", r"meta\.properties\.copy"),
    Kind("end of the quorum log", "raft/log/durable"),
    Kind("progress of the scrub", "scrub-progress"),
    Kind("confirmed time", r"clock\.json"),
    Kind("logs in doubt", "logs-in-doubt"),
    Kind("spare quorum segment", r"raft/log/spare\.log", (FLIPPED, CUT, REMOVED)),
    Kind("ballast", r"\.ballast", (FLIPPED, CUT, REMOVED)),
    Kind("lock", r"\.lock", (REMOVED,)),
]
NODE_KINDS = [JOURNAL, IDENTITY, MARKER, *QUORUM_KINDS, *DISPENSABLE_KINDS]
#: A clean stop leaves none of these files.
WRITE_AHEAD_KINDS = [Kind("write-ahead log", r"write-ahead-.*\.wal"), Kind("write-ahead marker", r"write-ahead-.*\.live", (REMOVED,))]


def check_kinds_are_known(data: Path) -> None:
    """Fails if a stopped node has a file that no sweep would damage, so that a new kind of file cannot go untested."""
    patterns = [*(kind.pattern for kind in NODE_KINDS), *(rf"[^/]+-\d+/{kind.pattern}" for kind in LOG_KINDS)]
    known = re.compile("|".join([*patterns, r".*\.deleted"]))
    unknown = [path for path in data.rglob("*") if path.is_file() and not known.fullmatch(str(path.relative_to(data)))]
    check(not unknown, f"add a kind to tests/lab/disks/files.py for these files: {' '.join(map(str, unknown[:5]))}")


@dataclass(frozen=True)
class Damage:
    """What was done to one file."""

    kind: Kind
    how: str
    path: Path
    position: int
    #: The offsets of the batches whose bytes changed, if the file is a segment.
    offsets: frozenset[int]

    def __str__(self) -> str:
        return f"{self.kind.name} {self.path.name}, {self.how}" + ("" if self.how == REMOVED else f" at byte {self.position}")


def choose_position(kind: Kind, how: str, data: bytes, chance: random.Random) -> int:
    """Prefers the places that a checksum alone does not protect: the first bytes of a batch, and a cut between two batches."""
    if kind in (SEALED, ACTIVE) and how != ZEROED and chance.random() < 0.5:
        return chance.choice([place for place, _ in split(data)]).start + (chance.randrange(UNCOVERED_BYTES) if how == FLIPPED else 0)
    if kind is VOTE and (votes := list(VOTE_FRAME.finditer(data))):
        return votes[-1].start() + chance.randrange(48)
    # The quorum's segments and the write-ahead log are filled with zeros in advance, and zeroing a sector of zeros would change nothing.
    used = data.rstrip(b"\0") or data
    return chance.choice([at for at, byte in enumerate(used) if byte] or [0]) if how == ZEROED else chance.randrange(len(used))


def damage(directory: Path, kind: Kind, how: str, chance: random.Random) -> Damage | None:
    """Damages one file of a kind, makes the damage reach the disk, and evicts the file's pages. Returns None if there is no such file."""
    paths = kind.files(directory)
    if not (paths := [path for path in paths if path.stat().st_size] or (paths if how == REMOVED else [])):
        return None
    path = chance.choice(paths)
    if kind is LOG_DIRECTORY:
        offsets = frozenset(offset for segment in path.glob("*.log") for _, batch in split(segment.read_bytes()) for offset in batch.offsets)
        shutil.rmtree(path)
        return Damage(kind, how, path, 0, offsets)
    with open(path, "r+b", buffering=0) as file:
        before = file.read(4 << 20)
        position = 0 if how == REMOVED else choose_position(kind, how, before, chance)
        if how == FLIPPED:
            os.pwrite(file.fileno(), bytes([before[position] ^ 1 << chance.randrange(8)]), position)
        elif how == ZEROED:
            position -= position % SECTOR_BYTES
            os.pwrite(file.fileno(), bytes(min(SECTOR_BYTES, len(before) - position)), position)
        elif how == CUT:
            file.truncate(position)
        # A running node may repair the file at any moment, so the result is read through the descriptor and not by name.
        after = b"" if how == REMOVED else os.pread(file.fileno(), len(before), 0)
        if how == REMOVED:
            path.unlink()
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    batches = split(before) if kind in (SEALED, ACTIVE) else ()
    changed = (batch for place, batch in batches if before[place.start:place.stop] != after[place.start:place.stop])
    return Damage(kind, how, path, position, frozenset(offset for batch in changed for offset in batch.offsets))
