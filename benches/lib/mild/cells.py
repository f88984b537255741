"""The faults. Each returns when it is over."""

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from lab.proof import check, freeze

from .load import Load
from .site import NUMBERS, PATIENCE, QUORUM_PORT, Roles, Site

#: Seconds. The cut of the coordinator outlasts a broker's session, and so does each half of the controller's absence.
LENGTHS, CUT_OFF, ABSENT, DOWN, STEPPED = (0.5, 2, 7, 12), 15, 24, 10, 10
CLOCK_STEP = -60


@dataclass(frozen=True)
class Cell:
    fault: Callable[[Site, Roles, Load], None]
    #: The node that coordinates the group. The fault spares it, unless the cell is about the coordinator.
    coordinator_role: str


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def blip(role: str, seconds: float, site: Site, roles: Roles, _: Load) -> None:
    """The links between a node and the other two drop all packets. Clients still reach it."""
    number = getattr(roles, role)
    began = time.monotonic()
    site.network.cut_off(number, *(other for other in NUMBERS if other != number))
    sleep_until(began + seconds)
    site.network.heal()


def pause(role: str, seconds: float, site: Site, roles: Roles, _: Load) -> None:
    process = site.cluster.node(getattr(roles, role)).process
    freeze(process)
    time.sleep(seconds)
    process.send_signal(signal.SIGCONT)


def absent_controller(site: Site, _: Roles, load: Load) -> None:
    """The quorum's ports drop all packets while the brokers run and replicate. Halfway through, a second member joins the group."""
    began = time.monotonic()
    site.network.cut_port(QUORUM_PORT)
    sleep_until(began + ABSENT / 2)
    load.add_member()
    check(site.controller() is None, "the quorum still has a leader although its ports are cut")
    sleep_until(began + ABSENT)
    site.network.heal()


def two_down(site: Site, roles: Roles, _: Load) -> None:
    """The controller and the leader are killed and restarted. The outage includes the time that they take to start."""
    site.cluster.node(roles.controller).kill()
    site.cluster.node(roles.leader).kill()
    time.sleep(DOWN)
    site.cluster.start(PATIENCE)


def clock_step(site: Site, roles: Roles, _: Load) -> None:
    """The leader's wall clock steps back by a minute, and later forward to the right time."""
    site.shift_clock(roles.leader, CLOCK_STEP)
    time.sleep(STEPPED)
    site.shift_clock(roles.leader, 0)


#: The roles take turns, so that consecutive cells do not add up to one node that keeps failing.
CELLS = {
    **{f"{fault.__name__}-{role}-{seconds}": Cell(partial(fault, role, seconds), "follower" if role == "leader" else "leader")
       for seconds in LENGTHS for fault in (blip, pause) for role in ("leader", "follower", "controller")},
    "coordinator-cut-off": Cell(partial(blip, "coordinator", CUT_OFF), "follower"),
    "absent-controller": Cell(absent_controller, "follower"),
    "two-down": Cell(two_down, "follower"),
    "clock-step": Cell(clock_step, "follower"),
}
