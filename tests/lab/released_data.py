"""Opens the data of a release in tests/released with any binary, and compares its answers with expected.txt.

tests/README.md describes the files. tests/whole/released.rs takes the same steps in `cargo test`.
"""

import json
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.binaries import environment
from lab.node import Node
from lab.proof import PATIENCE, check, output, workdir

#: The sections of expected.txt.
EVERY_NODE = "[every node]"
NOT_IN_BACKUP = "[not in the backup]"
AFTER_KILL = "[after the kill]"
WITH_LOGIN = "[with a login]"


@dataclass
class Step:
    """A command of `ottla`, the lines of its standard input, and the lines that it must print."""

    command: str
    input: list[str] = field(default_factory=list)
    printed: list[str] = field(default_factory=list)

    @property
    def prints_json(self) -> bool:
        return self.command.endswith(" --json")

    def run(self, node: Node) -> str:
        return output(node.binary, *self.command.split(), "--bootstrap", node.bootstrap, cwd=node.data.parent, env=environment(),
                      input="".join(f"{line}\n" for line in self.input), timeout=PATIENCE)


def read_steps(file: Path) -> dict[str, list[Step]]:
    sections: dict[str, list[Step]] = {}
    steps: list[Step] = []
    for line in file.read_text().splitlines():
        if line.startswith("["):
            steps = sections.setdefault(line, [])
        elif line.startswith("$ "):
            steps.append(Step(line[2:]))
        elif line.startswith("< "):
            steps[-1].input.append(line[2:])
        elif line.startswith("  "):
            steps[-1].printed.append(line[2:])
        else:
            check(not line or line.startswith("#"), f"{file} has a line of no known kind: {line}")
    return sections


def parsed(printed: str) -> Any:
    """A JSON answer without the settings that topics inherit, because a later release may have more of them."""
    def own_settings(fields: dict[str, Any]) -> dict[str, Any]:
        if "configs" in fields:
            fields["configs"] = [setting for setting in fields["configs"] if setting["source"] == "DYNAMIC_TOPIC_CONFIG"]
        return fields

    return json.loads(printed, object_hook=own_settings)


def without_new_fields(found: Any, expected: Any) -> Any:
    if isinstance(found, dict) and isinstance(expected, dict):
        return {key: without_new_fields(value, expected[key]) for key, value in found.items() if key in expected}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [without_new_fields(*pair) for pair in zip(found, expected)]
    return found


def unpacked(archive: Path, work: Path, binary: str) -> Node:
    """A node on the data of an archive. It does not run yet."""
    with tarfile.open(archive) as tar:
        tar.extractall(work, filter="data")
    settings = archive.with_name("settings.txt").read_text().replace("{}", str(work)).splitlines()
    return Node(work / "data-1", settings, binary=binary)


def serving(node: Node, *sections: str) -> Iterator[tuple[Node, str]]:
    with node:
        output(node.binary, "cluster", "health", "--wait", "--bootstrap", node.bootstrap, env=environment())
        for section in sections:
            yield node, section
        check(node.stop() == 0, "the node did not stop cleanly")


def visits(directory: Path, binary: str) -> Iterator[tuple[Node, str]]:
    """Yields each running node with each section that applies to it."""
    with workdir() as work:
        node = unpacked(directory / "stopped.tar.gz", work, binary)
        yield from serving(node, EVERY_NODE, NOT_IN_BACKUP)
        if (work / "password.txt").exists():
            node.config.append(f"listeners=SASL_PLAINTEXT://{node.bootstrap}")
            with node:
                yield node, WITH_LOGIN
    with workdir() as work:
        yield from serving(unpacked(directory / "killed.tar.gz", work, binary), EVERY_NODE, NOT_IN_BACKUP, AFTER_KILL)
    with workdir() as work:
        node = unpacked(directory / "stopped.tar.gz", work, binary)
        if (work / "store").exists():
            node.data = work / "restored"
            settings = [word for setting in node.config for word in ("--config", setting)]
            output(binary, "cluster", "restore", "--from", f"file://{work}/store", "--data", node.data, *settings, env=environment())
            yield from serving(node, EVERY_NODE)


def check_data(directory: Path, binary: str) -> None:
    sections = read_steps(directory / "expected.txt")
    for node, section in visits(directory, binary):
        for step in sections[section]:
            printed = step.run(node)
            if step.prints_json:
                expected = json.loads("".join(step.printed))
                found = without_new_fields(parsed(printed), expected)
            else:
                expected = step.printed
                found = printed.splitlines()
            check(found == expected, f"{directory.name} {section} `{step.command}` prints\n{found}\ninstead of\n{expected}")
