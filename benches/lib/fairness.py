"""When a measurement may be published: the server is warm, and it has kept up with its load."""

import sys
from collections.abc import Callable, Sequence
from statistics import mean

from lab.proof import Failed

#: A cost is steady if the last third of its rounds is at most this much cheaper than the third before it.
GAIN_MAX = 0.05
ROUNDS_MAX = 60
#: A server has fallen behind if, for a tenth of the run, even the fastest record took longer than this.
BACKLOG_MS = 100
#: One node or one group has fallen behind if a tenth of the last records took longer than this.
PARTIAL_BACKLOG_MS = 1000


def percentile(values: Sequence[float], percent: float) -> float:
    return sorted(values)[int(len(values) * percent / 100)]


def is_falling(costs: Sequence[float]) -> bool:
    third = max(1, len(costs) // 3)
    return mean(costs[-third:]) < (1 - GAIN_MAX) * mean(costs[-2 * third:-third])


def warm_up(cost: Callable[[], float], rounds_min: int) -> None:
    """Repeats a round of work, which returns its cost, until that has stopped falling."""
    costs = [cost() for _ in range(rounds_min)]
    # Two verdicts must agree, so that one disturbed round does not end the warming up.
    while is_falling(costs) or is_falling(costs[:-1]):
        if len(costs) == ROUNDS_MAX:
            raise Failed(f"the cost still falls after {ROUNDS_MAX} rounds of warming up: {costs}")
        costs.append(cost())
    print("        cost of each round of warming up:", *(f"{one:.4g}" for one in costs), file=sys.stderr)


def has_fallen_behind(latencies: Sequence[float]) -> bool:
    """`latencies` are milliseconds, in the order of the records."""
    tenth = max(1, len(latencies) // 10)
    if percentile(latencies[-tenth:], 90) > PARTIAL_BACKLOG_MS:
        return True
    return any(min(latencies[end - tenth:end]) > BACKLOG_MS for end in range(len(latencies), tenth - 1, -tenth))
