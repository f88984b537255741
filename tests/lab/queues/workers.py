"""Members of a share group, each a process of tests/clients/queues. They need `install("queues")`.

A worker's arguments are the bootstrap servers, the group and the topic. The value of a record is a job such as
`17,RELEASE:10,ACCEPT:10`: a number, the step for the first delivery, and the step for later ones. A step is a verdict and the
milliseconds of work before it. A worker prints one line for each event, after the time of CLOCK_MONOTONIC in nanoseconds:

    idle                                a poll returned no records
    lent PARTITION OFFSET COUNT JOB     a poll returned this record
    acknowledging                       the work on the records of that poll is done
    confirmed PARTITION                 the broker confirmed their verdicts in this partition
    error TEXT                          the client reported an error
"""

import subprocess
import time
from pathlib import Path

from lab import CLIENTS, WORK
from lab.install import PYTHON
from lab.proof import LAUNCHED, check, kill_group
from lab.queues.checker import Loan

COMMANDS = {
    "java": ["java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{WORK}/queues:{WORK}/java/libs/*", "Worker"],
    "franz-go": [f"{WORK}/queues/worker"],
    "librdkafka": [str(PYTHON), str(CLIENTS / "queues/worker.py")],
}
#: The longest time that a response is assumed to take from the broker into a client's buffer, in seconds.
TRANSIT = 1.0


class Worker:
    def __init__(self, client: str, number: int, work: Path, *arguments: str) -> None:
        self.client, self.name = client, f"{client}-{number}"
        self.events, self.log = work / f"{self.name}.events", work / f"{self.name}.log"
        self.started, self.killed = time.monotonic(), float("inf")
        with self.events.open("wb") as events, self.log.open("wb") as log:
            self.process = subprocess.Popen([*COMMANDS[client], *arguments], stdout=events, stderr=log, start_new_session=True)
        LAUNCHED[self.process] = work

    def kill(self) -> None:
        check(self.process.poll() is None, f"{self.name} exited by itself:\n{self.log.read_text()[-2000:]}")
        self.killed = time.monotonic()
        kill_group(self.process)

    def lines(self) -> list[list[str]]:
        """Leaves out a last line that is incomplete."""
        return [line.split() for line in self.events.read_text().split("\n")[:-1]]

    def is_working(self) -> bool:
        return any(event == "lent" for _, event, *_ in self.lines()[-1:])

    def loans(self) -> list[Loan]:
        loans: list[Loan] = []
        held: list[Loan] = []
        sent: list[Loan] = []
        # Clients fetch ahead, so a record may have been lent at any time since their buffer was last seen to be empty.
        earliest = self.started
        for nanoseconds, event, *words in self.lines():
            at = int(nanoseconds) / 1e9
            if event == "idle":
                earliest = at - TRANSIT
            elif event == "lent":
                partition, offset, count = map(int, words[:3])
                held.append(Loan(self.name, (partition, offset), count, words[3], earliest, seen=at, returned=self.killed))
                loans.append(held[-1])
            elif event == "acknowledging":
                sent, held = held, []
                for loan in sent:
                    loan.returned, loan.verdict = at, loan.job.split(",")[min(loan.count, 2)].partition(":")[0]
            elif event == "confirmed":
                for loan in sent:
                    if loan.record[0] == int(words[0]):
                        loan.confirmed = at
        return loans
