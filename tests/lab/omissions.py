"""The part of the summary of tests/prove that says what a run did not cover."""

from collections import defaultdict

from lab import cases, optional
from lab.runner import Item


def of_inputs(items: list[Item]) -> list[str]:
    """The optional inputs that these items would have used but were not given, and what the items omit without them."""
    lines = []
    for one in optional.INPUTS.values():
        names_by_omission = defaultdict(list)
        for item in items:
            if omission := item.omissions.get(one):
                names_by_omission[omission].append(item.name)
        if names_by_omission and not one.directory():
            lines.append(not_given(one))
            lines += [f"  {', '.join(names)}: {omission}" for omission, names in names_by_omission.items()]
    return lines


def of_cases(items: list[Item]) -> list[str]:
    """The field cases that are not among these items."""
    if not optional.CASES.directory():
        return [not_given(optional.CASES), "  cases: no field case runs"]
    index, chosen = cases.index(), {item.path.name for item in items if item.is_case}
    counts = {"held by a test": len(index.held.keys() - chosen), "open": len(index.open - chosen), "excepted": len(index.excepted)}
    kinds = [f"{count} {kind}" for kind, count in counts.items() if count]
    return [f"The index leaves out these field cases: {', '.join(kinds)}."] if kinds else []


def not_given(one: optional.OptionalInput) -> str:
    return f"The optional input {one.variable} ({one.contents}) was not given."
