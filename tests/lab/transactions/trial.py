"""An application under load meets one fault after another. After each, its output must catch up with what was fed until then."""

import os
import random
import time
from collections import Counter
from collections.abc import Callable, Sequence

from lab.proof import check
from lab.transactions.brokers import Brokers, wait_for
from lab.transactions.instances import Instance
from lab.transactions.traffic import Feed, Follower

Fault = Callable[[], None]
SEED = int(os.environ.get("SEED") or random.randrange(1 << 32))


class Trial:
    feed: Feed
    follower: Follower

    def __init__(self, brokers: Brokers) -> None:
        self.brokers = brokers
        self.instances: list[Instance] = []
        #: How often each fault has happened.
        self.counts: Counter[str] = Counter()
        #: When the present fault began.
        self.began = time.monotonic()

    def faults(self) -> list[Fault]:
        raise NotImplementedError

    def plan(self, rounds: int, names: list[str]) -> list[Fault]:
        """Each round has every fault once, or only those with these names."""
        known = {fault.__name__: fault for fault in self.faults()}
        check(set(names) <= set(known), f"the faults are: {' '.join(known)}")
        check(rounds > 0, "no faults are planned")
        kinds, order = [known[name] for name in names or known], random.Random(SEED)
        self.counts.update({kind.__name__: 0 for kind in kinds})
        print(f"seed {SEED}", flush=True)
        return [fault for _ in range(rounds) for fault in order.sample(kinds, len(kinds))]

    def ended(self, instance: Instance) -> None:
        """An instance has exited, and nobody told it to."""
        raise NotImplementedError

    def wait_for(self, what: str, is_so: Callable[[], object]) -> None:
        def watch() -> object:
            self.feed.raise_failure()
            self.follower.raise_failure()
            for instance in filter(Instance.has_ended, self.instances):
                self.ended(instance)
            return is_so()
        wait_for(what, watch)

    def catch_up(self) -> None:
        expected = dict(self.feed.expected)
        self.wait_for("the output catches up", lambda: self.follower.has(expected))

    def kill_coordinator(self, kind: int, key: str, paused: Sequence[Instance]) -> None:
        """The paused instances go on without that broker, which comes back when the output has caught up."""
        self.brokers.kill_coordinator(kind, key)
        for instance in paused:
            instance.resume()
        # Some of what is fed now can only have been written after the kill.
        left = self.feed.left
        self.wait_for("more input", lambda: self.feed.left < left)
        self.catch_up()
        self.brokers.start_killed()

    def run(self, faults: Sequence[Fault]) -> None:
        """Ends when all is fed and has come out, and the instances are gone."""
        started: list[Instance] = []
        try:
            for instance in self.instances:
                instance.start()
                started.append(instance)
            self.wait_for("the first output", lambda: self.follower.seen.counts)
            for fault in faults:
                self.began = time.monotonic()
                fault()
                self.catch_up()
                self.wait_for("all replicas are in sync", self.brokers.is_in_sync)
                self.feed.fault_ended()
                print(f"{fault.__name__.replace('_', ' ')}: caught up after {time.monotonic() - self.began:.1f} s, "
                      f"{self.follower.seen.counts.total()} records are out", flush=True)
            self.wait_for("all is fed", lambda: not self.feed.thread.is_alive())
            self.catch_up()
        except BaseException:
            print(*(instance.tail() for instance in started), sep="\n")
            raise
        finally:
            for instance in started:
                instance.kill()
            self.feed.stop()
            self.follower.stop()
        self.follower.raise_failure()

    def report(self) -> None:
        for name, count in self.counts.items():
            print(f"{name.replace('_', ' ')}: {count}")
        check(all(self.counts.values()), "a kind of fault has not happened")
