"""Assertions about errors and messages that do not depend on their wording.

A test states the code and the names that a message must contain. The text is compared with a
snapshot in `__snapshots__`, which `make snapshots` rewrites.
"""

import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from types import SimpleNamespace
from typing import TypeVar

import pytest

E = TypeVar("E", bound=BaseException)

REWRITE_HINT = "If this text is intended, run the test with `--rewrite` and commit the result."
_VOLATILE = (
    (r"\b(127\.0\.0\.1|localhost):\d{4,5}\b", r"\1:<port>"),
    (r"\b0x[0-9a-f]{8,}\b", "<address>"),
)
"""Patterns that differ between runs, and their placeholders."""

_running: list[pytest.FixtureRequest] = []


@pytest.fixture(autouse=True)
def _track_test(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let helper functions reach the snapshots of the running test."""
    _running.append(request)
    yield
    _running.pop()


@pytest.hookimpl(wrapper=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> Generator[None]:
    """Prune only after a passing run: a test that fails early does not reach its snapshots."""
    if exitstatus != pytest.ExitCode.OK:
        session.config.option.no_cleanup = True
    return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_terminal_summary(config: pytest.Config) -> None:
    """Remove syrupy's warning about an option that conftest.py sets on purpose."""
    if report := config._syrupy.report:
        lines = [line for line in report.lines if "--snapshot-disable-unused" not in line]
        config._syrupy.report = SimpleNamespace(lines=lines)


def assert_message(message: object, *names: object, mask: Sequence[str] = ()) -> None:
    """Assert that a message contains the names and equals its snapshot.

    Args:
        message: The text, or an object such as an exception that `str` converts to it.
        names: What the message is about: objects, fields, values, flags or commands. Never prose.
        mask: Regular expressions for further parts that differ between runs, such as times.
    """
    __tracebackhide__ = True
    text = str(message)
    missing = [name for name in names if str(name) not in text]
    assert not missing, f"{missing} not in the message: {text}"
    request = _running[-1]
    base = request.getfixturevalue("tmp_path_factory").getbasetemp()
    text = re.sub(rf"{re.escape(str(base))}/[\w-]+", "<tmp>", text)
    for pattern, placeholder in (*_VOLATILE, *((pattern, "<...>") for pattern in mask)):
        text = re.sub(pattern, placeholder, text)
    lines = (line.rstrip() for line in text.strip("\n").split("\n"))
    assert "\n".join(lines) == request.getfixturevalue("snapshot"), REWRITE_HINT


@contextmanager
def raises(
    kind: type[E], code: str, *names: object, mask: Sequence[str] = ()
) -> Iterator[pytest.ExceptionInfo[E]]:
    """Like `pytest.raises`, but also assert the error's code and call `assert_message`."""
    __tracebackhide__ = True
    with pytest.raises(kind) as raised:
        yield raised
    assert getattr(raised.value, "code", None) == code, raised.value
    assert_message(raised.value, *names, mask=mask)
