"""The releases of ottla, as tests/released/releases.txt lists them."""

from dataclasses import dataclass
from pathlib import Path

from lab import ROOT

LIST = ROOT / "tests/released/releases.txt"


@dataclass(frozen=True)
class Release:
    commit: str
    #: The highest feature level that the release supports.
    level: int

    @property
    def name(self) -> str:
        return self.commit[:7]

    @property
    def directory(self) -> Path:
        """Where the repository keeps the data that this release wrote."""
        return LIST.parent / self.name


def listed() -> list[Release]:
    rows = [line.split() for line in LIST.read_text().splitlines() if not line.startswith("#")]
    return [Release(commit, int(level)) for commit, level, _version in rows]


#: By name, oldest first.
RELEASES = {release.name: release for release in listed()}
FIRST_RELEASE = list(RELEASES)[0]
LAST_RELEASE = list(RELEASES)[-1]
