"""Checks for output that was redirected to a file or a pipe."""

import re

MAX_LINE_LENGTH = 1000
"""Most messages are not wrapped in a log, so the limit is generous."""


def assert_plain_log(text: str) -> list[str]:
    """Assert that a log has only whole, plain lines of a readable length, and return them."""
    __tracebackhide__ = True
    assert text.endswith("\n"), text[-200:]
    assert set(re.findall(r"[\x00-\x08\x0b-\x1f\x7f]", text)) == set()
    lines = text.splitlines()
    assert [line[:80] for line in lines if len(line) > MAX_LINE_LENGTH] == []
    return lines
