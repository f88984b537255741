"""Three nodes with HTTP listeners, and a Prometheus that scrapes them as docs/deploy says."""

import json
import os
import re
import subprocess
import sys
import tempfile
import textwrap
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "docs/deploy/monitoring"
sys.path += [str(ROOT / "tests/interop/lib"), str(ROOT / "tests/show")]
os.environ["no_proxy"] = "127.0.0.1"

import wire as wire  # noqa: E402
from broker import binary as binary, free_port  # noqa: E402
from cluster import Cluster  # noqa: E402


def check(holds: object, problem: str) -> None:
    if not holds:
        raise SystemExit(problem)


def get(address: str, path: str) -> tuple[int, str]:
    """Status and body; status 0 if nothing answers."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()
    except OSError as error:
        return 0, str(error)


class Lab:
    def __init__(self, home: Path, config: Sequence[str]) -> None:
        self.home, self.cluster = home, Cluster(home, config)
        self.http = [f"127.0.0.1:{free_port()}" for _ in self.cluster.nodes]
        for node, address in zip(self.cluster.nodes, self.http):
            node.config.append(f"http.listener={address}")

    def start(self) -> None:
        self.cluster.start()
        wire.wait_for("all nodes ready", self.is_ready)

    def is_ready(self) -> bool:
        return all(get(address, "/readyz")[0] == 200 for address in self.http)

    def ottla(self, line: str, stdin: str = "") -> str:
        return str(wire.ottla(binary(), self.cluster.bootstrap, *line.split(), input=stdin))

    @contextmanager
    def running(self, line: str) -> Iterator[subprocess.Popen[bytes]]:
        with background(binary(), *line.split(), "-b", self.cluster.bootstrap) as process:
            yield process

    def leader(self, topic: str, partition: int = 0) -> Any:
        return self.cluster.node(wire.wait_for("a leader", lambda: self.cluster.leader_of(topic, partition)))

    def client(self, topic: str, partition: int = 0) -> Any:
        return wire.Client(("127.0.0.1", self.leader(topic, partition).port))

    def values(self, series: str, page: str = "/metrics") -> list[float]:
        """Of the nodes that have this series, which is written as on the page."""
        lines = (line for address in self.http for line in get(address, page)[1].splitlines())
        return [float(line.split()[-1]) for line in lines if line.startswith(f"{series} ")]

    @contextmanager
    def traffic(self) -> Iterator[None]:
        """A producer, a group that reads, and a request that fails."""
        self.ottla("topic create orders -p 6")
        with self.running("bench produce orders --rate 200 --duration 1h"), self.running("consume orders -g readers --from-beginning"):
            wire.wait_for("a commit", lambda: self.values('ottla_group_lag_records{group="readers"}'))
            self.client("orders").fetch("orders", 0, 1 << 40)
            yield


@contextmanager
def three_nodes(*config: str) -> Iterator[Lab]:
    """They are not started yet."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        lab = Lab(Path(home), config)
        try:
            yield lab
        except BaseException:
            print(lab.cluster.tail(8), file=sys.stderr)
            raise
        finally:
            lab.cluster.kill()


@contextmanager
def background(*words: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


class Prometheus:
    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_port()}"

    def api(self, path: str) -> Any:
        status, body = get(self.address, f"/api/v1/{path}")
        check(status == 200, f"{urllib.parse.unquote(path)}: {body}")
        return json.loads(body)["data"]

    def query(self, expression: str) -> list[Any]:
        """The series that have a number."""
        found = self.api(f"query?query={urllib.parse.quote(expression)}")["result"]
        return [series for series in found if series["value"][1] != "NaN"]


@contextmanager
def prometheus(lab: Lab, relabel: str = "[]") -> Iterator[Prometheus]:
    """With time compressed: a scrape each second, rates over 15 s, and alerts that wait 2 s. Expressions and thresholds stay."""
    config = (DEPLOY / "prometheus.yaml").read_text().replace("15s", "1s")
    for number, address in enumerate(lab.http, 1):
        config = config.replace(f"ottla-{number}:9644", address)
    rules = re.sub(r"for: \w+", "for: 2s", (DEPLOY / "alerts.yaml").read_text()).replace("[5m]", "[15s]")
    home, server = Path(tempfile.mkdtemp(dir=lab.home)), Prometheus()
    (home / "prometheus.yaml").write_text(f"{config}    metric_relabel_configs:\n{textwrap.indent(relabel, ' ' * 6)}")
    (home / "alerts.yaml").write_text(rules)
    with background("prometheus", f"--config.file={home}/prometheus.yaml", f"--storage.tsdb.path={home}/data",
                    f"--web.listen-address={server.address}"):
        wire.wait_for("Prometheus", lambda: get(server.address, "/-/ready")[0] == 200)
        wire.wait_for("five scrapes of each page", lambda: len(server.query("sum_over_time(up[1m]) >= 5")) == 6, pause=0.5)
        yield server


def panels(dashboard: Any, variables: dict[str, str]) -> Iterator[tuple[str, list[str]]]:
    """Title and queries of each panel that has queries."""
    variables = {"__rate_interval": "1m", **variables}
    for panel in dashboard.get("panels", []) + dashboard.get("rows", []):
        queries = [target["expr"] for target in panel.get("targets", []) if target.get("expr") and not target.get("hide")]
        if queries:
            yield panel["title"], [re.sub(r"\$\{(\w+)\}|\$([a-z_]+)", lambda name: variables[name[1] or name[2]], one) for one in queries]
        yield from panels(panel, variables)
