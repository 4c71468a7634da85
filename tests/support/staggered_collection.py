"""Let only one xdist worker collect a file at a time.

In a new checkout, all workers would otherwise compile the same tests and libraries at the same
moment. With the lock, the first worker compiles them and the others read its bytecode.
"""

import fcntl
import os
from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    if not hasattr(collector.config, "workerinput") or isinstance(collector, pytest.Session):
        return (yield)  # a session collects its folders itself, so their locks would be nested
    descriptor = os.open(collector.path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        return (yield)
    finally:
        os.close(descriptor)
