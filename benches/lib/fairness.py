"""When a measurement may be published: the server is warm, and it has kept up with its load."""

import sys
from collections.abc import Callable, Sequence
from statistics import mean

from lab.proof import Failed

#: A cost is steady if its last rounds are at most this much cheaper than as many rounds before them.
GAIN_MAX = 0.05
ROUNDS_MAX = 60
#: A server has fallen behind if, for a tenth of the run, even the fastest record took longer than this.
BACKLOG_MS = 100


def warm_up(cost: Callable[[], float], rounds_min: int) -> None:
    """Repeats a round of work, which returns its cost, until that has stopped falling."""
    costs = [cost() for _ in range(rounds_min)]
    compared = max(2, rounds_min // 4)
    while mean(costs[-compared:]) < (1 - GAIN_MAX) * mean(costs[-2 * compared:-compared]):
        if len(costs) == ROUNDS_MAX:
            raise Failed(f"the cost still falls after {ROUNDS_MAX} rounds of warming up: {costs}")
        costs.append(cost())
    print("        cost of each round of warming up:", *(f"{one:.4g}" for one in costs), file=sys.stderr)


def has_fallen_behind(latencies: Sequence[float]) -> bool:
    """`latencies` are milliseconds, in the order of the records."""
    tenth = max(1, len(latencies) // 10)
    return any(min(latencies[end - tenth:end]) > BACKLOG_MS for end in range(len(latencies), tenth - 1, -tenth))
