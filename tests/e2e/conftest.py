"""Reports the tests that pytest skips. See scripts/skipped-tests.sh."""

import os


def pytest_terminal_summary(terminalreporter):
    if log := os.environ.get("TEST_SKIP_LOG"):
        with open(log, "a", encoding="utf-8", buffering=1) as lines:
            for report in terminalreporter.stats.get("skipped", []):
                _file, _line, reason = report.longrepr
                lines.write(f"{report.nodeid}\t{' '.join(reason.removeprefix('Skipped: ').split())}\n")
