"""The processes of an application under test, and how one is caught in the middle of a transaction."""

import random
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from lab.transactions.brokers import Brokers, wait_for

JVM = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


class Instance:
    """One process after another, all of which write to the same log."""

    process: subprocess.Popen[bytes]

    def __init__(self, log: Path) -> None:
        self.log, self.starts = log, 0

    def command(self) -> list[str]:
        raise NotImplementedError

    def transactional_id(self) -> str | None:
        raise NotImplementedError

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.starts += 1

    def kill(self) -> None:
        """kill -9."""
        self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def lines(self, containing: str = "") -> list[str]:
        return [line for line in self.log.read_text(errors="replace").splitlines() if containing in line]

    def tail(self) -> str:
        """The last lines of the log, without the frames of Java's stack traces."""
        return "\n".join([f"{self.log.name}:", *[line[:400] for line in self.lines() if not line.startswith("\t")][-8:]])

    def pause_in_transaction(self, brokers: Brokers, topic: str) -> bool:
        """Pauses it if it has records in the topic that are neither committed nor aborted; otherwise it runs on."""
        if not (transactional_id := self.transactional_id()):
            return False
        self.pause()
        # The second look is for a commit that was on its way.
        if brokers.has_open_records(transactional_id, topic):
            time.sleep(0.1)
            if brokers.has_open_records(transactional_id, topic):
                return True
        self.resume()
        return False


def catch(instances: Sequence[Instance], brokers: Brokers, topic: str) -> int:
    """Pauses one of the instances in a transaction that has written to the topic, and says which."""
    def caught() -> list[int]:
        place = random.randrange(len(instances))
        return [place] if instances[place].pause_in_transaction(brokers, topic) else []
    return wait_for(f"an open transaction in {topic}", caught)[0]
