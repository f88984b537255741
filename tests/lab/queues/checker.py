"""Checks what the members of a share group saw. `test_checker` breaks each rule once. All times are seconds of CLOCK_MONOTONIC."""

import itertools
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

#: A partition and an offset.
Record = tuple[int, int]


@dataclass
class Loan:
    """One delivery of a record to a member."""

    member: str
    record: Record
    count: int
    job: str
    #: The broker lent the record between these two times.
    earliest: float
    seen: float
    #: When the member began to acknowledge the record, or was killed.
    returned: float
    verdict: str | None = None
    confirmed: float | None = None


@dataclass
class History:
    jobs: dict[Record, str]
    dead_letters: dict[Record, str]
    loans: list[Loan]
    #: For each partition and leader epoch, the first and the last time at which it was observed.
    epochs: dict[tuple[int, int], tuple[float, float]]
    lock_seconds: float

    def in_one_epoch(self, one: Loan, other: Loan) -> bool:
        return any(partition == one.record[0] and first <= min(one.earliest, other.earliest) and max(one.seen, other.seen) <= last
                   for (partition, _), (first, last) in self.epochs.items())

    def pairs(self) -> Iterator[tuple[Loan, Loan]]:
        """Any two deliveries of the same record, in both orders."""
        by_record = defaultdict(list)
        for loan in self.loans:
            by_record[loan.record].append(loan)
        for loans in by_record.values():
            yield from itertools.permutations(loans, 2)

    def violations(self) -> Iterator[str]:
        for record, job in [*((loan.record, loan.job) for loan in self.loans), *self.dead_letters.items()]:
            if self.jobs.get(record) != job:
                yield f"wrong content: {record} is {self.jobs.get(record)}, but arrived as {job}"
        # An acceptance may have taken effect although a kill prevented its confirmation.
        accepted = {loan.record for loan in self.loans if loan.verdict == "ACCEPT"}
        for record in sorted(self.jobs.keys() - accepted - self.dead_letters.keys()):
            yield f"neither accepted nor dead-lettered: {record} {self.jobs[record]}"
        for one, other in self.pairs():
            # Within a leader epoch, the delivery counts give the order of the deliveries.
            follows = one.member != other.member and (one.count, one.seen) < (other.count, other.seen) and self.in_one_epoch(one, other)
            if one.verdict == "ACCEPT" and one.confirmed is not None and one.confirmed < (other.seen if follows else other.earliest):
                yield f"delivered after its acceptance: {one}, {other}"
            elif follows and max(one.seen, other.seen) < min(one.returned, one.earliest + self.lock_seconds):
                yield f"lent to two members: {one}, {other}"
