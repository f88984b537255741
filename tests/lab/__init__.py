"""The harness that all proofs and benchmarks share. tests/README.md describes its modules."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: The sources of the programs that drive foreign clients.
CLIENTS = ROOT / "tests/clients"
#: Where `lab.install` puts clients and tools.
WORK = Path(os.environ.get("LAB_WORK", ROOT / "tests/.work"))
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
#: The broker under test, for the proofs that can also run against Apache Kafka: "ottla" or "kafka".
KIND = os.environ.get("BROKER", "ottla")

# No command of a proof may use a profile of the person who runs it.
os.environ["OTTLA_PROFILE"] = ""
