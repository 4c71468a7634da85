"""Append one line per failure to the file `$FAILURE_LOG`, which CI prints after all tiers."""

import os
from pathlib import Path

import pytest

MAX_LENGTH = 900
# removed from the environment, so that neither xdist workers nor nested test runs write to it
_FILE = os.environ.pop("FAILURE_LOG", "")


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if not (_FILE and report.failed):
        return
    crash = getattr(report.longrepr, "reprcrash", None)
    cause = f"{Path(crash.path).name}:{crash.lineno}: {crash.message}" if crash else report.longrepr
    line = " ".join(f"{report.nodeid} after {report.duration:.0f} s: {cause}".split())
    with Path(_FILE).open("a", encoding="utf-8") as log:
        log.write(f"{line[:MAX_LENGTH]}\n")
