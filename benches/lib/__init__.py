"""What the benchmarks share. They build on tests/lab, which the link benches/lab makes importable."""

from lab import ROOT, TARGET, WORK
from lab.proof import output

PROBES = ROOT / "benches/probes"
#: Programs that `lib.programs.setup` installs.
TOOLS = WORK / "bench"
REPORTS = TARGET / "bench"


def run(*words: object, timeout: float = 300) -> str:
    """What a program prints."""
    return output(*words, input="", timeout=timeout)
