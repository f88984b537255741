"""Breaks each rule of the judge once, and checks the limits of its exceptions."""

import base64
import unittest
from dataclasses import replace

from lab import ownership
from lab.stock import draw
from lab.stock.draw import ACCOUNTS, BUSY, IDEMPOTENT, LEADER_ONLY, NOT_IDEMPOTENT, QUIET, Plan
from lab.stock.history import Group, History, Producer, Record, Step, Stored, Transaction
from lab.stock.verdict import verdict


class ValidRun(unittest.TestCase):
    """A node is killed at time 10, while two records are pending. A transaction commits, and a member reads one record."""

    library = "java"

    def setUp(self) -> None:
        self.first = Record(QUIET, 0, "first", sent_at=9.8, answered_at=11, offset=0)
        self.second = Record(QUIET, 0, "second", sent_at=9.9, answered_at=11, offset=1)
        order = Record(BUSY, 0, "order", sent_at=12, answered_at=13, offset=0)
        self.writer = Producer("writer", self.library, IDEMPOTENT, 0, [self.first, self.second, order])
        halves = [Record(topic, 0, topic, sent_at=1, answered_at=2, offset=0) for topic in ACCOUNTS]
        self.transfer = Transaction(halves, "committed")
        bank = Producer("bank", self.library, replace(IDEMPOTENT, transactional_id="bank"), 0, halves, [self.transfer])
        events = [{"at": 1, "e": "assigned", "p": [0]}, {"at": 2, "e": "record", "p": 0, "o": 0, "v": base64.b64encode(b"order").decode()}]
        self.group = Group(self.library, "classic", [ownership.History("reader", events)])
        plan = Plan(1, [self.library], "kill", [], has_default_timeouts=True, forgets_producers=False, has_orders=True, has_transactions=True)
        steps = [Step(10, "kill", "[1]"), Step(12, "mend", "nil"), Step(14, "whole", ""), Step(30, "finish", "")]
        self.history = History(plan, steps, [self.writer, bank], [self.group], calm_since=30)
        self.logs = {QUIET: ["first", "second"], BUSY: ["order"], "debits": ["debits"], "credits": ["credits"]}

    def lines(self, prefix: str) -> list[str]:
        self.history.stored = [Stored(topic, 0, offset, value) for topic, log in self.logs.items() for offset, value in enumerate(log)]
        return [line for line in verdict(self.history) if line.startswith(prefix)]

    def assert_broken(self, *rules: str) -> None:
        self.assertEqual(list(rules), [line.split()[2] for line in self.lines("PROBLEM")])

    def assert_no_problem(self) -> None:
        self.assertEqual([], self.lines("PROBLEM"))

    def swap_records(self) -> None:
        self.logs[QUIET].reverse()
        self.first.offset = 1
        self.second.offset = 0


class Rules(ValidRun):
    def test_the_unchanged_run_is_valid_and_conclusive(self) -> None:
        self.assert_no_problem()
        self.assertEqual([], self.lines("NOT MET"))

    def test_only_an_acknowledged_record_must_be_stored(self) -> None:
        self.logs[QUIET].pop()
        self.assert_broken("lost")
        self.second.error = "timed out"
        self.assert_no_problem()

    def test_acks_1_may_lose_in_a_kill_but_not_in_a_clean_stop(self) -> None:
        self.writer.settings = LEADER_ONLY
        self.logs[QUIET].pop()
        self.assert_no_problem()
        self.history.steps[0] = Step(10, "stop", "[1]")
        self.assert_broken("lost")

    def test_only_acks_1_may_lose_while_disks_are_missing(self) -> None:
        self.logs[QUIET].pop()
        for name in ("leave-out-disk", "unmount-disk"):
            self.history.steps[0] = Step(10, name, "[1 2 3]")
            self.writer.settings = LEADER_ONLY
            self.assert_no_problem()
            self.writer.settings = NOT_IDEMPOTENT
            self.assert_broken("lost")

    def test_acks_1_may_not_lose_while_a_disk_hangs(self) -> None:
        self.writer.settings = LEADER_ONLY
        self.logs[QUIET].pop()
        self.history.steps[0] = Step(10, "hang-syncs", "[1]")
        self.assert_broken("lost")

    def test_acks_1_may_not_lose_after_the_recovery(self) -> None:
        self.writer.settings = LEADER_ONLY
        self.writer.records.append(Record(QUIET, 0, "late", sent_at=15, answered_at=16, offset=2))
        self.assert_broken("lost")

    def test_a_record_is_at_its_acknowledged_offset(self) -> None:
        self.second.offset = 7
        self.assert_broken("misplaced")

    def test_only_idempotence_forbids_a_duplicate(self) -> None:
        self.logs[QUIET].append("first")
        self.assert_broken("duplicate")
        self.writer.settings = NOT_IDEMPOTENT
        self.assert_no_problem()

    def test_only_a_retry_after_the_expiration_may_be_stored_again(self) -> None:
        self.history.plan = replace(self.history.plan, forgets_producers=True)
        self.logs[QUIET].append("first")
        self.assert_broken("duplicate")
        self.first.answered_at = 20
        self.assert_no_problem()

    def test_idempotent_records_keep_their_order(self) -> None:
        self.swap_records()
        self.assert_broken("reordered")

    def test_every_stored_record_was_sent(self) -> None:
        self.logs[QUIET].append("other")
        self.assert_broken("phantom")

    def test_an_uncommitted_transaction_is_invisible(self) -> None:
        self.transfer.outcome = "never committed"
        self.assert_broken("aborted-read")

    def test_a_transaction_of_unknown_outcome_is_atomic(self) -> None:
        self.transfer.outcome = "unknown"
        self.assert_no_problem()
        self.logs["credits"].clear()
        self.assert_broken("torn-transaction")
        self.logs["debits"].clear()
        self.assert_no_problem()

    def test_a_committed_transaction_is_visible(self) -> None:
        self.logs["credits"].clear()
        self.logs["debits"].clear()
        self.assert_broken("lost-transaction")

    def test_every_partition_is_read_to_its_end(self) -> None:
        self.history.unreadable.append(("debits", 0))
        self.assert_broken("unreadable")

    def test_a_producer_resumes(self) -> None:
        self.writer.is_stuck = True
        self.assert_broken("stuck")

    def test_a_group_processes_every_record(self) -> None:
        self.group.members[0].events.pop()
        self.assert_broken("ownership")

    def test_only_a_member_that_keeps_positions_may_reread_after_a_missed_generation(self) -> None:
        reader = self.group.members[0]
        _, record = reader.events
        back = {"at": 5, "e": "assigned", "p": [0], "gen": 3}
        reader.events = [{"at": 1, "e": "assigned", "p": [0], "gen": 1}, {"at": 2, "e": "revoked", "p": [0], "gen": 1},
                         back, {**record, "at": 6}]
        self.group.observed = [(3, 4, {0: 1})]
        self.assert_broken("ownership")
        reader.keeps_positions = True
        self.assert_no_problem()
        back["gen"] = 2
        self.assert_broken("ownership")

    def test_a_member_keeps_running(self) -> None:
        self.group.failures.append("reader stopped by itself")
        self.assert_broken("member-failed")

    def test_a_fault_must_meet_overlapping_sends(self) -> None:
        self.first.answered_at = 9.95
        self.assertEqual(["NOT MET: java: faults with overlapping sends"], self.lines("NOT MET"))


class KafkaJs(ValidRun):
    library = "kafkajs"

    def test_only_overlapping_sends_may_be_reordered(self) -> None:
        self.swap_records()
        self.assert_no_problem()
        self.first.answered_at = 9.85
        self.assert_broken("reordered")

    def test_a_truncated_record_is_not_taken_for_a_skipped_one(self) -> None:
        self.logs[QUIET].pop()
        self.assert_broken("lost")
        self.second.offset = None
        self.assert_no_problem()

    def test_reused_sequences_are_not_excused_on_a_calm_cluster(self) -> None:
        self.logs[QUIET] = ["first", "first"]
        self.assert_no_problem()
        self.writer.started_at = 31
        self.assert_broken("lost", "duplicate")

    def test_a_producer_may_be_stuck_only_on_its_own_lock_after_a_fault(self) -> None:
        self.writer.is_stuck = True
        self.assert_broken("stuck")
        self.writer.errors.append("KafkaJSLockTimeout: Timeout while acquiring lock (1 waiting locks)")
        self.assert_no_problem()
        self.writer.errors.append("KafkaJSNumberOfRetriesExceeded: This server is not the leader for that topic-partition")
        self.assert_broken("stuck")
        self.writer.errors.pop()
        self.writer.started_at = 31
        self.assert_broken("stuck")

    def test_a_transaction_may_be_torn_only_by_the_sequence_of_its_own_aborted_record(self) -> None:
        bank = self.history.producers[1]
        failed = Record("credits", 0, "failed", sent_at=0.1, answered_at=0.9, error="not the leader")
        bank.records = [failed, *bank.records]
        self.logs["credits"] = []
        self.assert_broken("torn-transaction")
        self.history.aborted = [Stored("credits", 0, 0, "of another producer")]
        self.assert_broken("torn-transaction")
        self.history.aborted = [Stored("credits", 0, 0, "failed")]
        self.assert_no_problem()


class Draw(unittest.TestCase):
    def test_four_seeds_cover_all_libraries(self) -> None:
        for first in range(1, 30, 4):
            self.assertCountEqual(draw.LIBRARIES, [name for seed in range(first, first + 4) for name in draw.plan(seed).libraries])

    def test_a_library_without_transactions_always_has_orders_to_write(self) -> None:
        self.assertTrue(all(draw.plan(seed, libraries=["kafka-go"]).has_orders for seed in range(100)))
