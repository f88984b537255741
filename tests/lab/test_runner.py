"""Tests of the lists and the rules behind tests/prove. tests/lint runs them."""

import os
import re
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from lab import ROOT, cases, omissions, optional
from lab.durations import Duration, estimate, longest_first
from lab.journal import declared_inputs, matching
from lab.proof import Failed
from lab.runner import Item, catalogue


@unittest.skipUnless(cases.index().held, "no index of field cases is given")
class HeldCases(unittest.TestCase):
    def test_every_named_test_exists_and_runs(self) -> None:
        proofs = {item.path for item in catalogue() if item.is_check and not item.is_case}
        for name, tests in cases.index().held.items():
            for test in tests:
                file, _, function = test.partition(": ")
                with self.subTest(case=name):
                    if not function:
                        self.assertTrue(ROOT / file in proofs, f"{file} is not a proof")
                        continue
                    pattern = rf"#\[(tokio::)?test\b.*\n(\s*#\[(?!ignore).*\n)*\s*(async )?fn {function}\("
                    self.assertTrue(re.search(pattern, (ROOT / file).read_text()), f"{file} has no test {function}, or ignores it")

    def test_no_failing_case_is_listed_as_held(self) -> None:
        index = cases.index()
        self.assertEqual(index.held.keys() & (index.open | index.excepted), set())


class OptionalInputs(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, dict.fromkeys([*optional.INPUTS, "CASES_INDEX"], "")))
        cases.index.cache_clear()
        self.addCleanup(cases.index.cache_clear)

    def give_cases(self, *names: str) -> None:
        for name in names:
            (self.directory / name).touch()
        os.environ["CASES"] = str(self.directory)

    def test_the_summary_names_every_input_that_a_plain_clone_lacks(self) -> None:
        checks = [item for item in catalogue() if item.is_check]
        summary = "\n".join([*omissions.of_inputs(checks), *omissions.of_cases(checks)])
        self.assertEqual(set(re.findall(r"input (\w+) .* was not given", summary)), set(optional.INPUTS))

    def test_the_summary_does_not_name_an_input_that_is_given(self) -> None:
        os.environ["DASHBOARDS"] = str(self.directory)
        self.assertNotIn("dashboards", "\n".join(omissions.of_inputs(catalogue())))

    def test_a_variable_that_names_no_directory_is_an_error(self) -> None:
        for variable, one in optional.INPUTS.items():
            os.environ[variable] = str(self.directory / "absent")
            self.assertRaisesRegex(Failed, f"{variable} .* not a directory", one.directory)

    def test_a_directory_without_the_input_is_an_error(self) -> None:
        os.environ.update(dict.fromkeys(optional.INPUTS, str(self.directory)))
        for read in optional.RELEASED.directory, optional.STOCK_CONFIGS.directory, cases.scripts:
            self.assertRaises(Failed, read)

    def test_without_an_index_every_case_is_checked(self) -> None:
        self.give_cases("one", "two", "helper.py")
        self.assertEqual([item.name for item in catalogue() if item.is_case and item.is_check], ["cases/one", "cases/two"])

    def test_the_index_beside_the_cases_applies(self) -> None:
        self.give_cases("excepted", "held", "open", "timed")
        (self.directory / "cases.toml").write_text('excepted = ["excepted"]\nopen = ["open"]\nalone = ["timed"]\nheld = {held = "a test"}')
        checks = [item for item in catalogue() if item.is_case and item.is_check]
        self.assertEqual([(item.name, item.schedule) for item in checks], [("cases/timed", "alone")])
        self.assertIn("1 held by a test, 1 open, 1 excepted", omissions.of_cases(checks)[0])

    def test_a_named_index_replaces_the_one_beside_the_cases(self) -> None:
        self.give_cases("one", "two")
        (self.directory / "cases.toml").write_text('open = ["one"]')
        (self.directory / "other.toml").write_text('open = ["two"]')
        os.environ["CASES_INDEX"] = str(self.directory / "other.toml")
        self.assertEqual(cases.index().open, {"two"})

    def test_a_wrong_index_is_an_error(self) -> None:
        path = self.directory / "index.toml"
        os.environ["CASES_INDEX"] = str(path)
        self.assertRaisesRegex(Failed, "CASES is not", catalogue)
        self.give_cases("one")
        self.assertRaisesRegex(Failed, "cannot read", catalogue)
        for text, problem in ("open = [", "cannot read"), ('opne = ["one"]', "unknown keys: opne"), ('open = ["two"]', "do not exist: two"):
            path.write_text(text)
            self.assertRaisesRegex(Failed, problem, catalogue)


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
