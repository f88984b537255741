"""Clusters whose transactions are made call by call, for `late-requests` and `kafka-scripts`.

Importing this makes the helpers of tests/security and tests/interop importable."""

import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parents[1] / part) for part in ("security", "interop/lib", "interop/answers")]
