import io
import logging

import pytest
from sluice_serving.trace import TraceLog

FORGED = "2030-01-01 00:00:00,000 CRITICAL Refused to serve loans"


@pytest.fixture
def log():
    text = io.StringIO()
    logger = logging.getLogger("tests.trace")
    logger.propagate = False
    handler = logging.StreamHandler(text)
    handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(message)s"))
    logger.handlers = [handler]
    return TraceLog(logger), text


def fail(text):
    raise ValueError(text)


def raised(text):
    try:
        fail(text)
    except ValueError as error:
        return error


@pytest.mark.parametrize("end", ["\n", "\r", "\x0b", "\x85", "\u2028"])
def test_request_text_cannot_start_a_log_line(log, end):
    trace, text = log
    failure = raised(f"no region a{end}{FORGED}")
    trace.note(f"Request a{end}{FORGED} failed", failure)
    trace.note(f"Request b{end}{FORGED} failed", failure)
    lines = text.getvalue().splitlines()
    assert not any(line.strip().startswith(FORGED) for line in lines)
    assert sum(" ERROR Request " in line for line in lines) == 2


def test_a_repeated_traceback_is_logged_only_once(log):
    trace, text = log
    for _ in range(3):
        trace.note("Request failed", raised("too old"))
    assert text.getvalue().count("in fail") == 1
    assert text.getvalue().count("ValueError: too old") == 1
