"""Apache Kafka's answers on disk.

A line is [API, versions, label, principals, answer]. `"others"` stands for those of the table that no other line of the same
API, version and label names.
"""

import json
from pathlib import Path

from answers.secured.people import PEOPLE, Json

RECORDED = Path(__file__).resolve().parent / "kafka.json"
OTHERS = "others"


def record(found: Json) -> None:
    cases: dict[tuple[str, str, str], dict[str, list[str]]] = {}
    for case, answer in found.items():
        key, version, label, who = case.split("/")
        cases.setdefault((key, version, label), {}).setdefault(json.dumps(answer, separators=(",", ":")), []).append(who)
    lines: dict[tuple[str, str, str, str], list[int]] = {}
    for (key, version, label), answers in cases.items():
        is_of_table = {who for people in answers.values() for who in people} == set(PEOPLE)
        most = max(answers.values(), key=len) if is_of_table else None
        for answer, people in answers.items():
            lines.setdefault((key, label, OTHERS if people is most else " ".join(people), answer), []).append(int(version))
    text = ",\n".join(json.dumps([int(key), versions, label, people], separators=(",", ":"))[:-1] + f",{answer}]"
                      for (key, label, people, answer), versions in lines.items())
    RECORDED.write_text(f"[\n{text}\n]\n")


def recorded() -> Json:
    found: Json = {}
    for key, versions, label, people, answer in sorted(json.loads(RECORDED.read_text()), key=lambda line: line[3] != OTHERS):
        for who in PEOPLE if people == OTHERS else people.split():
            found |= {f"{key}/{version}/{label}/{who}": answer for version in versions}
    return found
