"""Find the cause of a failed Pod in its output: a Python traceback, or a problem of the Pod."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from sluice_base.errors import CODE_MARK, CodedError
from sluice_components.step_failure import NOT_RETRIED

from sluice_pipelines.errors import StepFailure, explain_exception, explain_kill

POD_MARK: Final = "Pod failed: "
"""The prefix of the log line for a Pod failure, which the step itself cannot report."""
_TRACEBACK: Final = "Traceback (most recent call last):"
_CODE: Final = re.compile(rf"{CODE_MARK}([A-Z]\w+)")
_RAISED: Final = re.compile(r"^(?P<kind>[A-Za-z_][\w.]*): (?P<message>.*)$")


def find_failure_in_log(lines: Sequence[str]) -> StepFailure:
    """Return why a step failed, and whether a retry would fail in the same way."""
    is_permanent = any(line.startswith(f"{NOT_RETRIED}: ") for line in lines)
    return replace(_find_cause(lines), is_permanent=is_permanent)


def _find_cause(lines: Sequence[str]) -> StepFailure:
    problem = next((line.strip() for line in reversed(lines) if POD_MARK in line), "")
    if problem:
        return StepFailure(problem.partition(POD_MARK)[2], code="PodFailed")
    if (raised := _find_last_exception(lines)) is not None:
        codes = [found[1] for line in lines if (found := _CODE.fullmatch(line.strip()))]
        return explain_exception(*raised, CodedError(code=codes[-1]).to_dict() if codes else None)
    return explain_kill(next((line.strip() for line in reversed(lines) if line.strip()), ""))


def _find_last_exception(lines: Sequence[str]) -> tuple[str, str] | None:
    starts = [number for number, line in enumerate(lines) if line.strip() == _TRACEBACK]
    if not starts:
        return None
    margin = len(lines[starts[-1]]) - len(lines[starts[-1]].lstrip())
    body = [line[margin:].rstrip() for line in lines[starts[-1] + 1 :]]
    for number, line in enumerate(body):
        # Stack frames are indented, so the first unindented line is the error.
        if (found := _RAISED.match(line)) is not None:
            return found["kind"], "\n".join([found["message"], *body[number + 1 :]])
    return None
