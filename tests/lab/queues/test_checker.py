"""The checker of share groups finds each kind of violation, and allows the redeliveries that the protocol allows."""

import unittest
from dataclasses import replace

from lab.queues.checker import History, Loan

RECORD = (0, 7)
FIRST = Loan("a", RECORD, 1, "job", earliest=10, seen=11, returned=12, verdict="RELEASE", confirmed=12.5)
SECOND = Loan("b", RECORD, 2, "job", earliest=10, seen=13, returned=14, verdict="ACCEPT", confirmed=15)


def found(*loans: Loan, is_dead: bool = False, new_leader_at: float = 99) -> list[str]:
    epochs = {(0, 0): (0.0, new_leader_at), (0, 1): (new_leader_at, 100.0)}
    history = History({RECORD: "job"}, {RECORD: "job"} if is_dead else {}, list(loans), epochs, lock_seconds=5)
    return [violation.partition(":")[0] for violation in history.violations()]


class Rules(unittest.TestCase):
    def test_every_record_is_finished(self) -> None:
        self.assertEqual(found(FIRST, SECOND), [])
        self.assertEqual(found(FIRST, is_dead=True), [])
        self.assertEqual(found(FIRST), ["neither accepted nor dead-lettered"])

    def test_a_record_keeps_its_content(self) -> None:
        self.assertEqual(found(replace(SECOND, job="other")), ["wrong content"])

    def test_a_confirmed_acceptance_is_final(self) -> None:
        accepted = replace(FIRST, verdict="ACCEPT")
        self.assertEqual(found(accepted, SECOND), ["delivered after its acceptance"])
        self.assertEqual(found(accepted, replace(SECOND, count=1, earliest=12.8), new_leader_at=12.7), ["delivered after its acceptance"])
        self.assertEqual(found(replace(accepted, confirmed=None), SECOND), [])

    def test_a_lock_excludes_other_members(self) -> None:
        slow = replace(FIRST, returned=20, confirmed=None)
        self.assertEqual(found(slow, SECOND), ["lent to two members"])
        self.assertEqual(found(slow, SECOND, new_leader_at=12), [])
        self.assertEqual(found(replace(slow, earliest=7), SECOND), [])
