"""Several servers on this machine that form one cluster."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from lab import KIND, wire
from lab.kafka import Kafka
from lab.node import Node
from lab.proof import PATIENCE

KINDS: dict[str, type[Node] | type[Kafka]] = {"ottla": Node, "kafka": Kafka}


def broker(data: Path | str, config: Sequence[str] = (), kind: str = KIND, **options: Any) -> Node | Kafka:
    """A single broker: ottla, or Apache Kafka if the variable BROKER is `kafka`."""
    return KINDS[kind](data, config, **options)


class Cluster:
    """Has the methods of a single server, and applies them to all nodes. Nodes are numbered from 1.

    `kind` is "ottla", "kafka", or a subclass of `Server`. Each node is made with the keyword arguments in `options`, and with those
    that `each` returns for its number.
    """

    def __init__(self, data: Path | str, config: Sequence[str] = (), count: int = 3, kind: str | Callable[..., Any] = "ottla",
                 each: Callable[[int], dict[str, Any]] = lambda _: {}, **options: Any) -> None:
        self.data, self.config = Path(data), list(config)
        self.data.mkdir(parents=True, exist_ok=True)
        make = KINDS[kind] if isinstance(kind, str) else kind
        self.nodes: list[Any] = [make(self.data / f"node-{number}", self.config, number=number, cluster=self, **{**options, **each(number)})
                                 for number in range(1, count + 1)]
        #: The voters that each node is given at its start.
        self.peers = ",".join(node.quorum for node in self.nodes)
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.port: int = self.nodes[0].port

    def node(self, number: int) -> Any:
        return self.nodes[number - 1]

    @property
    def process(self) -> Any:
        """The process of a node that has exited if there is one, and otherwise that of the first node."""
        return next((node for node in self.nodes if not node.is_running), self.nodes[0]).process

    def start(self, timeout: float = PATIENCE) -> float:
        """Starts the nodes that are not running and returns the seconds until all of them answered."""
        down = [node for node in self.nodes if not node.is_running]
        for node in down:
            node.launch()
        return max((float(node.wait(timeout)) for node in down), default=0.0)

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def stop(self, timeout: float = PATIENCE) -> int | None:
        """Sends SIGTERM to all nodes at once and returns the first exit code that is not 0."""
        for node in self.nodes:
            if node.is_running:
                node.process.terminate()
        codes: list[int | None] = [node.stop(timeout) for node in self.nodes]
        return next((code for code in codes if code != 0), 0)

    def tail(self, lines: int = 20) -> str:
        return "\n".join(f"node {node.number}:\n{node.tail(lines)}" for node in self.nodes)

    def leader_of(self, topic: str, partition: int) -> int | None:
        """The number of the node that leads a partition, according to the first node that knows one."""
        answers = (wire.leader_at(node.address, topic, partition) for node in self.nodes)
        return next((int(found) for found in answers if found is not None), None)

    def controller(self) -> int | None:
        """The number of the node that leads the quorum, according to the first node that knows one."""
        answers = (wire.controller(node.address) for node in self.nodes)
        return next((int(found) for found in answers if found is not None), None)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        self.kill()
        if error:
            print(self.tail(8), flush=True)
