"""What the benchmarks share. They build on the helpers of tests/interop, tests/show and tests/security."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
INTEROP = Path(os.environ.get("INTEROP_WORK", ROOT / "tests/interop/.work"))
#: Programs that `setup` installs.
TOOLS = INTEROP / "bench"
BUILT = ROOT / "target/release"
REPORTS = ROOT / "target/bench"

sys.path += [str(ROOT / "tests/interop/lib"), str(ROOT / "tests/show"), str(ROOT / "tests/security"), str(TOOLS / "python")]


class Failed(Exception):
    """A program ended badly, or something did not happen in time."""


def setup(*parts: str) -> None:
    print(f"building and installing: {', '.join(parts)}", file=sys.stderr)
    subprocess.run([ROOT / "benches/setup", *parts], check=True)
    sys.path_importer_cache.clear()


def run(*words: object, timeout: float = 300) -> str:
    """What a program prints."""
    command = [str(word) for word in words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout)
    if done.returncode:
        raise Failed(f"{' '.join(command)}\n{done.stdout[-500:]}{done.stderr[-1000:]}")
    return done.stdout
