"""From the output of a failed step to one line for a person."""

import re
from collections.abc import Sequence
from typing import Final

_TRACEBACK: Final = "Traceback (most recent call last):"
_RAISED: Final = re.compile(r"^(?P<kind>[A-Za-z_][\w.]*): (?P<message>.*)$")
POD_MARK: Final = "Pod failed: "
"""Begins the line that says what was wrong with the Pod of a step, which no program in it can."""
_OURS: Final = (
    "sluice_components.errors.",
    "sluice_components.predict.errors.",
    "sluice_kube.errors.",
    "sluice_package.errors.",
    "sluice_package.error.",
)
"""Modules of our errors; images of the first release name the last one."""

_MORE_MEMORY: Final = (
    "take columns out of `schema` that are not needed, read fewer rows, or use a machine with more"
)
_SHORTAGES: Final = (
    (
        re.compile(r"No space left on device|disk is full|Disk quota exceeded"),
        "the disk is full; make room, or give a --workspace on another one",
    ),
    (
        re.compile(
            r"MemoryError|Unable to allocate|Cannot allocate|bad_alloc|alloc of size .* failed"
        ),
        f"ran out of memory; {_MORE_MEMORY}",
    ),
)
"""How libraries say that the machine is too small, and what to do."""


class PipelineError(Exception):
    """Root of what goes wrong with pipelines.

    PipelineError
    ├─ PipelineFailedError      a step failed; the message says which, and why
    ├─ RecordError              a model does not say how it was made
    └─ KubeflowError            Kubeflow does not do what was asked of it
       ├─ KubeflowAwayError       no answer: trying again may help
       ├─ KubeflowRefusedError    no login, or no right
       ├─ KubeflowTooOldError     it does not speak the API in version v2beta1
       ├─ KubeflowMissingError    there is no such run or schedule
       └─ RunFailedError          a run has ended otherwise than well
    """

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class RecordError(PipelineError):
    """The record of a model does not say how it was made, or not in a way that is known here."""


class KubeflowError(PipelineError):
    """Kubeflow does not do what was asked of it."""


class KubeflowUnavailableError(KubeflowError):
    """Kubeflow does not answer, or cannot just now."""


class KubeflowAccessError(KubeflowError):
    """Kubeflow does not know us, or does not allow it."""


class KubeflowVersionError(KubeflowError):
    """What answers does not speak the API that we speak."""


class KubeflowNotFoundError(KubeflowError):
    """There is no such run or schedule."""


class RunFailedError(KubeflowError):
    """A run in Kubeflow has ended otherwise than well."""


class PipelineFailedError(PipelineError):
    """A step failed; the message names the step, the reason and the log."""

    def __init__(self, step: str, reason: str, log: str) -> None:
        """Keep the parts for callers that show them in their own way."""
        super().__init__(f"{step}: {reason} (log: {log})")
        self.step = step
        self.reason = reason
        self.log = log


def find_error_in_log(lines: Sequence[str]) -> str:
    """Why the step failed: the message of our own errors, or the kind and message of others."""
    told = next((line.strip() for line in reversed(lines) if POD_MARK in line), "")
    if told:
        return told.partition(POD_MARK)[2]
    raised = _find_last_exception(lines)
    if raised is None:
        last = next((line.strip() for line in reversed(lines) if line.strip(" -")), "")
        return (
            "was ended by the system, most likely for want of memory; "
            f"{_MORE_MEMORY} (its last words: {last or 'none'})"
        )
    kind, message = raised
    if kind.startswith(_OURS):
        return message
    said = f"{kind.rpartition('.')[2]}: {message}"
    way_out = next((way for sign, way in _SHORTAGES if sign.search(said)), None)
    return said if way_out is None else f"{way_out} ({said})"


def _find_last_exception(lines: Sequence[str]) -> tuple[str, str] | None:
    starts = [number for number, line in enumerate(lines) if line.strip() == _TRACEBACK]
    if not starts:
        return None
    margin = len(lines[starts[-1]]) - len(lines[starts[-1]].lstrip())
    body = [line[margin:].rstrip() for line in lines[starts[-1] + 1 :]]
    for number, line in enumerate(body):
        # frames and their code are indented; the first line that is not is the error
        if (found := _RAISED.match(line)) is not None:
            return found["kind"], " ".join(
                [found["message"], *_read_message_lines(body[number + 1 :])]
            ).strip()
    return None


def _read_message_lines(lines: Sequence[str]) -> list[str]:
    """Further lines of a message, up to the next empty one."""
    end = next((number for number, line in enumerate(lines) if not line), len(lines))
    return [line.strip() for line in lines[:end]]
