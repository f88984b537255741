"""What the applications were told, what the harness did, and what the topics hold at the end. Times are `time.monotonic()`."""

from dataclasses import dataclass, field
from typing import Literal

from lab import ownership
from lab.stock.draw import Plan, ProducerSettings


@dataclass
class Record:
    topic: str
    partition: int
    #: Unique in a run.
    value: str
    sent_at: float
    answered_at: float | None = None
    #: A library may acknowledge a record without its offset, for example after a retry.
    offset: int | None = None
    error: str | None = None

    @property
    def is_acknowledged(self) -> bool:
        return self.answered_at is not None and self.error is None


@dataclass
class Transaction:
    records: list[Record] = field(default_factory=list)
    #: "unknown" means that the application asked for the commit and got no confirmation.
    outcome: Literal["never committed", "unknown", "committed"] = "never committed"


@dataclass
class Producer:
    name: str
    library: str
    settings: ProducerSettings
    started_at: float
    #: In the order in which they were sent, including those of transactions.
    records: list[Record] = field(default_factory=list)
    transactions: list[Transaction] = field(default_factory=list)
    #: The errors of all calls and records, oldest first.
    errors: list[str] = field(default_factory=list)
    #: Whether its application was still waiting for a success when the run's patience ended.
    is_stuck: bool = False


@dataclass
class Group:
    library: str
    protocol: str
    members: list[ownership.History] = field(default_factory=list)
    #: The committed offsets that an outsider saw, as `ownership.violations` takes them.
    observed: list[tuple[int, int, dict[int, int]]] = field(default_factory=list)
    #: The last error of each member whose library gave up.
    failures: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Step:
    """A line from the harness, such as `kill [2]`."""
    at: float
    name: str
    value: str


@dataclass(frozen=True)
class Stored:
    topic: str
    partition: int
    offset: int
    value: str


@dataclass
class History:
    plan: Plan
    steps: list[Step] = field(default_factory=list)
    producers: list[Producer] = field(default_factory=list)
    groups: list[Group] = field(default_factory=list)
    #: From this time on there was no fault and no change of leader.
    calm_since: float | None = None
    #: What `read_committed` shows at the end, in the order of each partition.
    stored: list[Stored] = field(default_factory=list)
    #: The records that only `read_uncommitted` shows.
    aborted: list[Stored] = field(default_factory=list)
    #: The partitions that `read_committed` could not read to their end.
    unreadable: list[tuple[str, int]] = field(default_factory=list)
    #: How often a partition of the archive was found on another node than before.
    finished_moves: int = 0
