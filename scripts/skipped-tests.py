#!/usr/bin/env python3
"""skipped-tests.py LOG TEST_CASES: lists the skipped tests by reason. With CI=true, fails unless tests/allowed-skips.txt allows each.

LOG is the file that TEST_SKIP_LOG named while the tests ran, with a line `TEST<tab>REASON` for each. Tests write it like this:

    Rust      common_testing::skip::skip_test(reason)
    shell     skip TEST REASON, from tests/e2e/support/skip.sh
    pytest    its own skips, through tests/e2e/conftest.py
    browser   those of node:test, through tests/ui/support/skip_reporter.js

TEST_CASES is the output of `cargo nextest list --message-format=json`, which lists the tests that were not started.
"""

import json
import os
import sys
from collections import defaultdict
from pathlib import Path

ALLOWED = "tests/allowed-skips.txt"


def not_started(listing: str, cause: str) -> list[str]:
    suites = json.loads(listing)["rust-suites"].values()
    cases = (case for suite in suites for case in suite["testcases"].items())
    return [name for name, case in cases if case["filter-match"].get("reason") == cause]


def main(log: Path, test_cases: Path) -> int:
    tests_by_reason = defaultdict(set)
    for line in log.read_text().splitlines():
        test, _, reason = line.partition("\t")
        tests_by_reason[reason].add(test)
    listing = test_cases.read_text()
    for test in not_started(listing, "ignored"):
        tests_by_reason["has #[ignore]"].add(test)

    lines = (Path(__file__).parents[1] / ALLOWED).read_text().splitlines()
    allowed = {line for line in lines if line and not line.startswith("#")}
    forbidden = 0
    for reason, tests in sorted(tests_by_reason.items()):
        print(reason)
        for test in sorted(tests):
            is_allowed = reason in allowed or test in allowed
            forbidden += not is_allowed
            print(f"  {test}" if is_allowed else f"  {test}  (not allowed in CI)")
    if not tests_by_reason:
        print("None.")
    if long_tests := not_started(listing, "default-filter"):
        print(f"{len(long_tests)} more Rust tests run only in `make test-long`.")
    if forbidden and os.environ.get("CI") == "true":
        print(f"FAILED: {forbidden} skipped tests are not allowed by {ALLOWED}.")
        return 1
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
