"""Assertions about the output of a command that do not depend on its wording."""

import re
from collections.abc import Sequence

from support.messages import assert_message

NUMBER = r"\b\d[\d,]*(\.\d+)?"
"""A mask for counts and estimates that differ between runs."""


def assert_code(output: str, code: str, *names: object) -> str:
    """Assert that the output ends in an error with the code and the names, and return the error."""
    __tracebackhide__ = True
    found = re.search(rf"(?ms)^sluice: .* \[{code}\]$", output)
    assert found, f"no error with the code {code}: {output}"
    missing = [name for name in names if str(name) not in found[0]]
    assert not missing, f"{missing} not in the error: {found[0]}"
    return found[0]


def assert_error(output: str, code: str, *names: object, mask: Sequence[str] = ()) -> None:
    """Like `assert_code`, but also compare the error with its snapshot."""
    __tracebackhide__ = True
    assert_message(assert_code(output, code, *names), mask=mask)


def find_line(output: str, *names: object) -> str:
    """Return the first line that contains all the names, with single spaces between its words."""
    __tracebackhide__ = True
    lines = (" ".join(line.split()) for line in output.splitlines())
    found = next((line for line in lines if all(str(name) in line for name in names)), None)
    assert found is not None, f"no line with {names}: {output}"
    return found


def assert_line(output: str, *names: object, mask: Sequence[str] = ()) -> None:
    """Compare the first line that contains all the names with its snapshot."""
    __tracebackhide__ = True
    assert_message(find_line(output, *names), mask=mask)


def find_numbers(text: str) -> list[int]:
    """Return the integers that stand alone in a text, in order."""
    return [int(one) for one in re.findall(r"(?<![\w.:'/-])\d+(?![\w'/-]|\.\d)", text)]
