"""Runs plans for the proofs `faults/stock-clients*`. CONFIG adds settings of all nodes, as KEY=VALUE with spaces between them."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from lab import KIND, faults
from lab.binaries import environment
from lab.install import install
from lab.proof import say
from lab.stock.draw import PLAN_VARIABLE, Plan
from lab.stock.replay import replay

PROGRAM = Path(__file__).with_name("beside")
#: The part of `lab.install` that has each library.
PARTS = {"java": "java", "confluent-py": "python", "franz-go": "go", "sarama": "go", "kafka-python": "python", "kafkajs": "node",
         "kafka-go": "go", "aiokafka": "python"}
#: The results of `ottla-fault run` by exit code.
RESULTS = {0: "valid", 1: "invalid", 3: "inconclusive"}
#: The harness's own clients only have to give it work to aim its faults at.
LIGHT_LOAD = {"rate": 100, "workers": 10}


def install_libraries(plans: Sequence[Plan]) -> None:
    install(*{"python", *(PARTS[library] for plan in plans for library in plan.libraries)})


def run(plan: Plan, seconds: int, work: Path, settings: Sequence[str] = (), **options: object) -> str:
    """Prints the findings and returns the result. Keyword arguments are options of `ottla-fault run`."""
    out = work / f"seed-{plan.seed}"
    began = time.monotonic()
    if KIND == "kafka":
        result, lines = run_on_kafka(plan, seconds, out)
    else:
        result, lines = run_in_harness(plan, settings, out=out, seconds=seconds, **options)
    say("\n    ".join([f"seed {plan.seed}: {result} after {time.monotonic() - began:.0f} s", str(plan), *lines]))
    if result == "valid":
        shutil.rmtree(out)
    return result


def variables(plan: Plan) -> dict[str, str]:
    return environment() | {PLAN_VARIABLE: json.dumps(asdict(plan))}


def run_in_harness(plan: Plan, settings: Sequence[str], **options: object) -> tuple[str, list[str]]:
    words = faults.command(plan.scenario, seed=plan.seed, beside=PROGRAM, **LIGHT_LOAD, **options)
    if plan.has_default_timeouts:
        words.append("--default-timeouts")
    for setting in [*plan.node_settings(), *settings, *os.environ.get("CONFIG", "").split()]:
        words += ["--config", setting]
    done = subprocess.run(words, env=variables(plan), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    lines = done.stdout.splitlines()
    if done.returncode not in RESULTS:
        return "not run", lines
    findings = ("nodes:", "the clients' history", "MISSING HERE", "scenario", "beside", "PROBLEM", "NOT MET")
    return RESULTS[done.returncode], [line for line in lines if line.startswith(findings)]


def run_on_kafka(plan: Plan, seconds: int, out: Path) -> tuple[str, list[str]]:
    # Kafka has no `flush.on.ack`, and the replay has faults of its own.
    plan = replace(plan, durable_topics=[], scenario="random")
    lines = replay(plan, seconds, PROGRAM, variables(plan), out)
    if any(line.startswith("PROBLEM") for line in lines):
        return "invalid", lines
    if any(line.startswith("NOT MET") for line in lines):
        return "inconclusive", lines
    return "valid", lines
