"""What a seed chooses: two libraries, their settings, the nodes' settings and the scenario. Pure."""

import random
from dataclasses import dataclass, field, replace

from lab.members import ASSIGNORS

#: The libraries, by the names of their drivers in `lab.clients`.
LIBRARIES = ["java", "confluent-py", "franz-go", "sarama", "kafka-python", "kafkajs", "kafka-go", "aiokafka"]
#: These libraries have neither idempotent nor transactional producers.
WITHOUT_PRODUCER_IDS = {"kafka-go"}
#: Producers write to this topic all the time, and the groups read it.
BUSY = "orders"
#: Producers write to this topic so seldom that it can forget them.
QUIET = "refunds"
#: Every transaction writes to both of these.
ACCOUNTS = ["debits", "credits"]
TOPICS = [BUSY, QUIET, *ACCOUNTS]
#: Has one replica and no `flush.on.ack`. Its records are written and synced before the faults, so only a move can put them at risk.
ARCHIVE = "archive"
#: The scenario in which the topics move whenever the harness moves its own.
MOVES = "moves-and-power-loss"
HICCUP = "disk-hiccup"
#: The scenarios, with how often each is drawn.
SCENARIOS = {"random": 4, "power-loss": 1, "rolling-restart": 1, HICCUP: 2, "missing-disks": 3, MOVES: 2}
PARTITIONS = 3
SHORT_EXPIRATION_S = 4
#: A partition has surely forgotten a producer after this time, if the expiration is short.
FORGOTTEN_AFTER_S = SHORT_EXPIRATION_S + 2
#: The environment variable in which `beside` gets its plan, as JSON.
PLAN_VARIABLE = "STOCK_CLIENTS_PLAN"


@dataclass(frozen=True)
class Plan:
    seed: int
    libraries: list[str]
    scenario: str
    #: The topics that have `flush.on.ack`.
    durable_topics: list[str]
    has_default_timeouts: bool
    forgets_producers: bool
    #: Whether there are producers without transactions, and groups that read their records.
    has_orders: bool
    has_transactions: bool
    #: The coordinators' topics that get `flush.on.ack=false`. This shows whether a run notices a coordinator that forgets.
    exempt_topics: list[str] = field(default_factory=list)

    def topics(self) -> list[str]:
        return [*TOPICS, ARCHIVE] if self.scenario == MOVES else TOPICS

    def node_settings(self) -> list[str]:
        settings = [f"offsets.topic.num.partitions={PARTITIONS}", f"transaction.state.log.num.partitions={PARTITIONS}"]
        if self.forgets_producers:
            settings += [f"producer.id.expiration.ms={SHORT_EXPIRATION_S * 1000}", "producer.id.expiration.check.interval.ms=500"]
        return settings


@dataclass(frozen=True)
class ProducerSettings:
    acks: str
    idempotent: bool
    transactional_id: str | None = None

    def within_limits_of(self, library: str) -> "ProducerSettings":
        return replace(self, idempotent=False) if library in WITHOUT_PRODUCER_IDS else self


IDEMPOTENT = ProducerSettings("all", idempotent=True)
NOT_IDEMPOTENT = ProducerSettings("all", idempotent=False)
LEADER_ONLY = ProducerSettings("1", idempotent=False)


def plan(seed: int, scenarios: dict[str, int] = SCENARIOS, libraries: list[str] | None = None) -> Plan:
    rng = random.Random(seed)
    libraries = libraries or pair_of_libraries(seed)
    scenario = rng.choices(list(scenarios), weights=list(scenarios.values()))[0]
    if scenario in ("power-loss", MOVES):
        # Other topics promise nothing when all nodes lose power, so the applications use only the durable ones.
        durable = rng.choice([TOPICS, ACCOUNTS, [BUSY, QUIET]])
        if durable == ACCOUNTS and WITHOUT_PRODUCER_IDS.intersection(libraries):
            # Such a library would have nothing to do.
            durable = TOPICS
        used = durable
    else:
        durable = rng.sample(TOPICS, rng.choice([0, 1, 1, 2]))
        used = TOPICS
    return Plan(seed, libraries, scenario, durable, has_default_timeouts=seed % 2 == 0, forgets_producers=rng.random() < 0.5,
                has_orders=BUSY in used, has_transactions=ACCOUNTS[0] in used)


def pair_of_libraries(seed: int) -> list[str]:
    """Seeds 1 to 4 cover all eight libraries, as do seeds 5 to 8 in other pairs, and so on."""
    cycle, pair = divmod(seed - 1, len(LIBRARIES) // 2)
    shuffled = random.Random(cycle).sample(LIBRARIES, len(LIBRARIES))
    return shuffled[2 * pair:2 * pair + 2]


def producer_settings(rng: random.Random) -> ProducerSettings:
    return rng.choices([IDEMPOTENT, NOT_IDEMPOTENT, LEADER_ONLY], weights=[2, 1, 1])[0]


def protocol_and_assignor(rng: random.Random, library: str) -> tuple[str, str]:
    offered: list[tuple[str, str]] = ASSIGNORS[library]
    protocol = rng.choice(sorted({protocol for protocol, _ in offered}))
    return rng.choice([pair for pair in offered if pair[0] == protocol])
