"""Runs `ottla import kafka` for a node of the lab."""

from collections.abc import Sequence
from pathlib import Path

from lab.node import Node


def import_command(node: Node, directories: Sequence[Path], metadata: Sequence[Path] = ()) -> list[str]:
    """The command that imports Kafka's directories with the flags of the node's start, and prints JSON."""
    program, _, _, *flags = node.command()
    return [program, "import", "kafka", *map(str, directories), *(f"--metadata={path}" for path in metadata), "--json", *flags]
