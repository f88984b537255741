"""A Prometheus server that scrapes three nodes as docs/deploy describes, and the queries of Grafana dashboards."""

import json
import re
import tempfile
import textwrap
import urllib.parse
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.monitoring import Lab, background, get
from lab.ports import free_port
from lab.proof import check, wait_for

DEPLOY = ROOT / "docs/deploy/monitoring"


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
        wait_for("Prometheus", lambda: get(server.address, "/-/ready")[0] == 200)
        wait_for("five scrapes of each page", lambda: len(server.query("sum_over_time(up[1m]) >= 5")) == 6, pause=0.5)
        yield server


def panels(dashboard: Any, variables: dict[str, str]) -> Iterator[tuple[str, list[str]]]:
    """Title and queries of each panel that has queries."""
    variables = {"__rate_interval": "1m", **variables}
    for panel in dashboard.get("panels", []) + dashboard.get("rows", []):
        queries = [target["expr"] for target in panel.get("targets", []) if target.get("expr") and not target.get("hide")]
        if queries:
            yield panel["title"], [re.sub(r"\$\{(\w+)\}|\$([a-z_]+)", lambda name: variables[name[1] or name[2]], one) for one in queries]
        yield from panels(panel, variables)
