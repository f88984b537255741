"""Tests of the lists and the rules behind tests/prove. tests/lint runs them."""

import re
import unittest

from lab import ROOT, cases
from lab.runner import catalogue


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
