"""Tests of the lists and the rules behind tests/prove. tests/lint runs them."""

import re
import unittest
from pathlib import Path

from lab import ROOT, cases
from lab.durations import Duration, estimate, longest_first
from lab.journal import declared_inputs, matching
from lab.runner import Item, catalogue


class HeldCases(unittest.TestCase):
    def test_every_named_test_exists_and_runs(self) -> None:
        proofs = {item.path for item in catalogue() if item.is_check and not item.is_case}
        for name, tests in cases.HELD.items():
            for test in tests:
                file, _, function = test.partition(": ")
                with self.subTest(case=name):
                    if not function:
                        self.assertTrue(ROOT / file in proofs, f"{file} is not a proof")
                        continue
                    pattern = rf"#\[(tokio::)?test\b.*\n(\s*#\[(?!ignore).*\n)*\s*(async )?fn {function}\("
                    self.assertTrue(re.search(pattern, (ROOT / file).read_text()), f"{file} has no test {function}, or ignores it")

    def test_no_failing_case_is_listed_as_held(self) -> None:
        self.assertEqual(cases.HELD.keys() & (cases.OPEN | cases.EXCEPTED), set())


class DeclaredInputs(unittest.TestCase):
    def test_every_pattern_matches_a_file(self) -> None:
        """After a file has moved, its proof would no longer notice changes to it."""
        for item in catalogue():
            if item.compiles:
                with self.subTest(proof=item.name):
                    self.assertEqual([pattern for pattern in declared_inputs(item) if not matching([pattern])], [])


def items(schedule: str, *seconds: float) -> dict[Item, Duration]:
    return {Item("area", Path(f"{schedule}-{number}"), schedule): Duration(each, 0) for number, each in enumerate(seconds)}


class Estimates(unittest.TestCase):
    def test_one_job_runs_one_item_at_a_time(self) -> None:
        self.assertEqual(estimate(items("ordinary", 10, 20) | items("light", 5), jobs=1), 35)

    def test_the_longest_item_starts_first(self) -> None:
        self.assertEqual(estimate(items("ordinary", 10, 10, 20), jobs=2), 20)

    def test_items_without_a_duration_start_first_in_their_given_order(self) -> None:
        durations = items("ordinary", 10, 20, 30, 40)
        first, second, third, fourth = given = list(durations)
        self.assertEqual(longest_first(given, {}), given)
        self.assertEqual(longest_first(given, {item: durations[item] for item in (first, third)}), [second, fourth, third, first])

    def test_light_items_fill_the_places_beside_the_ordinary_ones(self) -> None:
        self.assertEqual(estimate(items("ordinary", 10, 10) | items("light", 10, 10, 10, 10), jobs=2), 10)
        self.assertEqual(estimate(items("ordinary", 10, 10) | items("light", 10, 10, 10, 10, 10), jobs=2), 20)

    def test_nothing_runs_beside_a_measurement_or_a_build(self) -> None:
        self.assertEqual(estimate(items("light", 10) | items("alone", 1, 2) | items("builds", 100), jobs=2), 113)
