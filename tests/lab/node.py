"""One ottla node. No other code in the proofs and benchmarks builds the command that starts a node."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lab import binaries
from lab.listeners import Listener, listening
from lab.proof import run
from lab.server import Server


class Node(Server):
    kind = "ottla"

    def __init__(self, data: Path | str, config: Sequence[str] = (), *, binary: str | None = None, options: Sequence[str] = (),
                 lossy: bool = False, **server: Any) -> None:
        super().__init__(data, config, **server)
        #: A lossy node runs inside ottla-fault, on a disk that loses unsynced writes. `data` is the root of that disk.
        self.lossy = lossy
        self.binary = binary or (binaries.fault_binary() if lossy else binaries.binary())
        #: Further options of `ottla node start`, such as `--http off`.
        self.options = list(options)
        #: The value of `--roles`, and the nodes through which this one joins instead of being in `--peers`.
        self.roles: str | None = None
        self.join: Sequence[Server] = ()

    def answers(self) -> bool:
        return "listening on" in self.said() if self.roles == "controller" else super().answers()

    @property
    def durable(self) -> Path:
        """Where the disk of a lossy node keeps what has been synced."""
        return self.data.with_name(f"{self.data.name}.durable")

    def data_directories(self) -> list[Path]:
        return [self.data / name for name in self.directories] or [self.data / "data" if self.lossy else self.data]

    def command(self) -> list[str]:
        if self.file:
            return [self.binary, "node", "start", "--config-file", str(self.file), *self.options]
        settings = self.settings()
        if self.listeners:
            settings = [*listening([Listener("PLAINTEXT", "PLAINTEXT", port=self.port), *self.listeners]), *settings]
        words = [self.binary, *(["lossy-node", *self.disk(), "--"] if self.lossy else []), "node", "start"]
        if self.roles:
            words += ["--roles", self.roles]
        if self.join:
            words += ["--id", str(self.number), "--quorum-listen", self.quorum.partition("@")[2],
                      "--join", ",".join(node.quorum.partition("@")[2] for node in self.join)]
        elif self.cluster:
            words += ["--id", str(self.number), "--peers", self.cluster.peers]
        if self.roles != "controller" and not any(pair.startswith("listeners=") for pair in settings):
            words += ["--listen", f"{self.host}:{self.port}"]
        for directory in self.data_directories():
            words += ["--data", str(directory)]
        return [*words, *self.options, *(word for pair in settings for word in ("--config", pair))]

    def disk(self) -> list[str]:
        return ["--live", str(self.data), "--durable", str(self.durable)]

    def power_cut(self) -> None:
        """Kills a lossy node and discards what it had not synced."""
        self.kill()
        run(self.binary, "power-cut", *self.disk())
