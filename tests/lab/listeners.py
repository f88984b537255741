"""Named listeners, and the settings that declare them to ottla and to Apache Kafka."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from lab.ports import free_port


@dataclass
class Listener:
    name: str
    protocol: str
    #: Without the prefix `listener.name.NAME.`.
    settings: dict[str, object] = field(default_factory=dict)
    port: int = field(default_factory=free_port)
    #: The port that clients are told, if it is another.
    advertised: int | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.advertised or self.port}"


def listening(listeners: Sequence[Listener], quorum: Listener | None = None) -> list[str]:
    """The settings of these listeners."""
    every = [*listeners, *([quorum] if quorum else [])]
    return ["listeners=" + ",".join(f"{one.name}://127.0.0.1:{one.port}" for one in every),
            "advertised.listeners=" + ",".join(f"{one.name}://{one.address}" for one in listeners),
            "listener.security.protocol.map=" + ",".join(f"{one.name}:{one.protocol}" for one in every),
            *(f"listener.name.{one.name.lower()}.{name}={value}" for one in every for name, value in one.settings.items())]
