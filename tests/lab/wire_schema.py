"""Reads the requests of the client listener from src/wire/schema (docs/formats/wire-schema.md)."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from lab import ROOT

FIELD = re.compile(r"( +)(\w+) (\[?)(\w+)\]?(\?\S*)?(?: (\d[-+\d]*))?(?: tag (\d+))?(?: = (.*))?")
NEVER = 1 << 15


@dataclass(eq=False)
class Field:
    name: str
    #: The type of the field or, for an array, of its elements.
    kind: str
    is_array: bool
    versions: range
    tag: int | None
    default: str | None
    fields: list["Field"] = field(default_factory=list)


@dataclass
class Api:
    key: int
    name: str
    versions: range
    first_flexible: int
    fields: list[Field]


def versions_of(text: str) -> range:
    first, _, last = text.rstrip("+").partition("-")
    return range(int(first), NEVER if text.endswith("+") else int(last or first) + 1)


def request_fields(lines: list[str]) -> list[Field]:
    levels: list[list[Field]] = [[]]
    structs: dict[str, list[Field]] = {}
    for line in lines:
        found = FIELD.fullmatch(line)
        if not found:
            raise ValueError(f"cannot read the field {line!r}")
        indent, name, bracket, kind, _, versions, tag, default = found.groups()
        one = Field(name, kind, bool(bracket), versions_of(versions or "0+"), None if tag is None else int(tag), default,
                    structs.setdefault(kind, []))
        levels[len(indent) // 2:] = [one.fields]
        levels[-2].append(one)
    return levels[0]


def client_apis() -> list[Api]:
    apis = []
    for path in sorted((ROOT / "src/wire/schema").glob("*.txt")):
        lines = [line for line in path.read_text().splitlines() if line.strip() and not line.lstrip().startswith("#")]
        words = lines[0].split()
        if words[0] == "api" and "controller" not in words:
            flexible = NEVER if words[5] == "none" else versions_of(words[5]).start
            fields = request_fields(lines[lines.index("request") + 1:lines.index("response")])
            versions = versions_of(words[3])
            apis.append(Api(int(words[1]), words[2], versions[:-1] if "unstable" in words else versions, flexible, fields))
    return apis


def paths(fields: list[Field], version: int) -> Iterator[tuple[Field, ...]]:
    """Each field of this version, after the fields that enclose it."""
    for one in fields:
        if version in one.versions:
            yield (one,)
            yield from ((one, *rest) for rest in paths(one.fields, version))
