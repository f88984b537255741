"""Runs the cells of the table and prints it."""

import argparse
import json
import os
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import KIND, kcat, segments
from lab.clients import drivers
from lab.cluster import Cluster, broker
from lab.install import DRIVERS, install
from lab.matrix import cells, group_cells, group_tools, table, tool_cells
from lab.proof import check, workdir

# Nobody waits here for members that may come. Records are dated long ago: at the first look their producers would be forgotten.
CONFIG = ["group.initial.rebalance.delay.ms=0", "producer.id.expiration.check.interval.ms=86400000"]
# What ottla's defaults are on three nodes, said so that no default changes what the table is about.
REPLICATED = ["default.replication.factor=3", "min.insync.replicas=2"]
#: The drivers that have a part of `lab.install` to themselves. They are installed and started only if their column is wanted.
OWN_PARTS = {"librdkafka": "rust", "kafkajs": "node"}


def arguments(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--client", action="append", help="only this client; may be repeated")
    parser.add_argument("--op", action="append", help="only operations that begin with this; may be repeated")
    parser.add_argument("--json", type=Path, help="also write the table to this file")
    return parser.parse_args()


def run_table(nodes: int, client: list[str] | None = None, op: list[str] | None = None, json: Path | None = None) -> int:
    """Fails if a cell is red or did not run, and otherwise returns the number of cells."""
    check(nodes == 1 or KIND == "ottla", "the table runs against Apache Kafka only on one node")
    unused = {part for name, part in OWN_PARTS.items() if client and name not in client}
    install(*set(DRIVERS) - unused, "tools", "kcat")
    with workdir() as work:
        run = Run(argparse.Namespace(nodes=nodes, client=client, op=op, json=json), work)
        try:
            run.all()
        finally:
            run.stop_clients()
        check(run.report(), "a cell is red")
    return len(run.results)


class Run:
    def __init__(self, options, work):
        self.options, self.work = options, work
        self.broker = broker(work / "data", CONFIG) if options.nodes == 1 else Cluster(work / "data", CONFIG + REPLICATED)
        self.results, self.lock = [], threading.Lock()
        self.began = time.monotonic()
        self.drivers = [one for one in drivers() if one.name not in OWN_PARTS or not options.client or one.name in options.client]
        java, franz = (next(c for c in self.drivers if c.name == name) for name in ("java", "franz-go"))
        self.suite = cells.Suite(self.broker, self.work, java, franz)
        self.clients = [*self.drivers, kcat.Kcat(self.broker)]
        self.tools = tool_cells.Tools(self.suite)
        self.group_tools = group_tools.GroupTools(self.suite)
        self.replica_cells = [("node", "equal replicas", self.equal_replicas)] if options.nodes > 1 else []
        self.failure = None
        self.metadata = None

    def all(self):
        started = self.broker.start()
        print(f"{KIND} answered after {started * 1000:.0f} ms on {self.broker.bootstrap}", flush=True)
        self.start_clients()
        self.suite.prepare()
        self.tools.fill_segments()
        # The scripts go first. They need the processors, while the clients mostly wait.
        jobs = [lambda: self.tool_cells(self.group_tools.online), lambda: self.tool_cells(self.tools.online),
                *(lambda c=c: self.client(c) for c in reversed(self.clients))]
        with ThreadPoolExecutor(int(os.environ.get("JOBS", "4"))) as pool:
            for job in [pool.submit(job) for job in jobs]:
                job.result()
        self.tool_cells(self.group_tools.alone)
        self.metadata = self.suite.franz.ask("metadata")
        self.stop_clients()
        code = self.broker.stop()
        self.tool_cells([("node", "stop on SIGTERM", lambda: cells.check(code in (0, 143), f"exit code {code}"))])
        self.tool_cells([*self.replica_cells, *self.tools.offline])
        self.broker.start()
        self.start_clients()
        for client in self.clients:
            self.cell(client.name, "after restart", lambda client=client: cells.after_restart(self.suite, client, ""))
            self.cell(client.name, "group restart", lambda client=client: group_cells.group_restart(self.suite, client, ""))
        self.stop_clients()
        self.broker.stop()
        self.tool_cells([("node", "no unknown error", self.no_unknown_error)])

    def equal_replicas(self):
        """After a clean stop each partition is the same on all its replicas, byte for byte, and no other node has it."""
        stored = {node.number: segments.contents(node.data) for node in self.broker.nodes}
        names = {name for logs in stored.values() for name in logs}
        cells.check(names, "nothing is stored")
        assigned = {f"{topic}-{index}": replicas for topic in self.metadata["topics"]
                    for index, _, replicas, _ in cells.partitions(self.metadata, topic)}
        for name in sorted(names):
            copies = {number: logs[name] for number, logs in stored.items() if name in logs}
            cells.same(sorted(assigned.get(name, stored)), sorted(copies), f"the nodes that hold {name}")
            cells.check(len(set(copies.values())) == 1, f"the replicas of {name} differ")

    def no_unknown_error(self):
        """ottla writes a line for each UNKNOWN_SERVER_ERROR that it answers, which is a bug."""
        lines = [line for node in self.broker.nodes for line in node.log.read_text(errors="replace").splitlines()
                 if KIND == "ottla" and "UNKNOWN_SERVER_ERROR" in line]
        cells.check(not lines, "\n".join(lines))

    def start_clients(self):
        for client in self.clients:
            client.start(self.broker.bootstrap, self.work / f"{client.name}.log")
        for client in self.clients:
            client.version = client.ask("hello")["version"]

    def stop_clients(self):
        for client in self.clients:
            client.stop()

    def client(self, client):
        for op, function in {**cells.OPERATIONS, **group_cells.OPERATIONS}.items():
            if op in client.offers:
                self.cell(client.name, op, lambda: function(self.suite, client, op))

    def tool_cells(self, planned):
        for name, op, function in planned:
            self.cell(name, op, function)

    def cell(self, name, op, function):
        if not self.wanted(name, op):
            return
        began, detail = time.monotonic(), ""
        try:
            function()
            status = "ok"
        except Exception as error:
            status, detail = "RED", f"{type(error).__name__}: {error}"
            if not isinstance(error, (cells.Wrong, cells.Refused)):
                detail += "\n" + traceback.format_exc(limit=-3)
        seconds = round(time.monotonic() - began, 2)
        with self.lock:
            self.results.append({"client": name, "operation": op, "status": status, "detail": detail,
                                 "seconds": seconds})
            print(f"{status:4} {name:24} {op:20} {seconds:6.2f} s  {detail.splitlines()[0] if detail else ''}",
                  flush=True)

    def wanted(self, name, op):
        clients, ops = self.options.client, self.options.op
        return (not clients or name in clients) and (not ops or any(op.startswith(wanted) for wanted in ops))

    def planned(self):
        for client in self.clients:
            for op in client.offers:
                yield client.name, op
            yield client.name, "after restart"
        for name, op, _ in self.tools.online + self.group_tools.online + self.group_tools.alone + self.replica_cells + self.tools.offline:
            yield name, op
        yield "node", "stop on SIGTERM"
        yield "node", "no unknown error"

    def report(self):
        """A planned cell that has no result is red, and so is a run without cells: skipping hides nothing."""
        done = {(result["client"], result["operation"]) for result in self.results}
        for name, op in self.planned():
            if (name, op) not in done and self.wanted(name, op):
                self.results.append({"client": name, "operation": op, "status": "RED", "detail": "skipped",
                                     "seconds": 0})
        versions = {client.name: client.version for client in self.clients}
        print(table.text(self.results, versions))
        red = [result for result in self.results if result["status"] == "RED"]
        seconds = round(time.monotonic() - self.began)
        for result in red:
            print(f"\nRED {result['client']} / {result['operation']}: {result['detail']}")
        print(f"\n{len(self.results) - len(red)} cells ok, {len(red)} red; {seconds} s; {KIND}, nodes: {self.options.nodes}")
        if self.options.json:
            self.options.json.write_text(json.dumps(
                {"broker": KIND, "nodes": self.options.nodes, "seconds": seconds, "versions": versions,
                 "cells": self.results}, indent=1))
        return bool(self.results) and not red
