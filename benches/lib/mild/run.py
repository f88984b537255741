"""One cluster goes through the cells. Each cell has a new topic, a new group and new clients."""

import json
import os
import shutil
import time
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Any

from lab.proof import Failed, say

from ..servers import eventually
from .cells import CELLS, Cell
from .load import Load
from .site import Site, running

#: The least number of seconds for which the clients go on after a fault.
AFTERMATH = 5
#: How often a cell is prepared before the run fails because the roles keep moving.
ATTEMPTS = 3


def measure(site: Site, cell: Cell, logs: Path) -> dict[str, Any]:
    for _ in range(ATTEMPTS):
        roles = site.assign_roles(cell.coordinator_role)
        with ExitStack() as stack:
            load = Load(site, roles, logs, stack)
            eventually("the group's first commit", load.has_committed, pause=0.25)
            if site.moved(roles) or not site.is_whole(roles.topic):
                continue
            began, started_at = time.monotonic(), time.strftime("%H:%M:%S", time.gmtime())
            cell.fault(site, roles, load)
            lasted = time.monotonic() - began
            time.sleep(AFTERMATH)
            site.wait_until_whole(roles.topic)
            return {**asdict(load.finish(began)), "roles": asdict(roles), "moved": site.moved(roles), "started_at": started_at,
                    "fault_seconds": lasted, "load_average": os.getloadavg()[0]}
    raise Failed(f"the roles moved before the fault in {ATTEMPTS} attempts; is the machine overloaded?")


def run(system: str, cells: list[str], file: Path) -> None:
    """Saves the results in `file` after each cell. The logs of nodes and clients go into a directory beside it."""
    logs = file.with_suffix(".logs")
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    file.unlink(missing_ok=True)
    results = {}
    with running(system, logs) as site:
        for name in cells:
            result = results[name] = measure(site, CELLS[name], logs / name)
            file.write_text(json.dumps({"system": system, "cells": results}, indent=1))
            say(f"{result['started_at']} {file.stem} {name}: lost {result['lost']}, unread {result['unread']}, errors {result['errors']}, "
                f"moved {result['moved']}")
