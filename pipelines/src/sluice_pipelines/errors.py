"""From the output of a failed step to one line for a person."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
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
_DISK_FULL: Final = re.compile(r"No space left on device|disk is full|Disk quota exceeded")
_OUT_OF_MEMORY: Final = re.compile(
    r"MemoryError|Unable to allocate|Cannot allocate|bad_alloc|alloc of size .* failed"
)
"""How libraries report that the machine is too small."""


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

    def __init__(self, *args: object, steps: Sequence[str] = (), code: str = "") -> None:
        super().__init__(*args, code=code)
        self.steps = tuple(steps)
        """Names of the steps that failed."""


class PipelineFailedError(PipelineError):
    """A step failed; the message names the step, the reason and the log."""

    def __init__(self, step: str, reason: str, log: str, *, code: str = "") -> None:
        """Keep the parts for callers that show them in their own way."""
        super().__init__(f"{step}: {reason} (log: {log})", code=code)
        self.step = step
        self.reason = reason
        self.log = log


@dataclass(frozen=True, slots=True)
class StepFailure:
    """The cause of a failed step, as far as its log shows it."""

    message: str
    code: str


def find_error_in_log(lines: Sequence[str]) -> str:
    """Why the step failed: the message of our own errors, or the kind and message of others."""
    return find_failure_in_log(lines).message


def find_failure_in_log(lines: Sequence[str]) -> StepFailure:
    """Return the message and the code of a failed step.

    A traceback has only the class of an error, so our errors get the default code of their class.
    """
    told = next((line.strip() for line in reversed(lines) if POD_MARK in line), "")
    if told:
        return StepFailure(told.partition(POD_MARK)[2], code="PodFailed")
    raised = _find_last_exception(lines)
    if raised is None:
        last = next((line.strip() for line in reversed(lines) if line.strip(" -")), "")
        return StepFailure(
            "was ended by the system, most likely for want of memory; "
            f"{_MORE_MEMORY} (its last words: {last or 'none'})",
            code="StepKilled",
        )
    kind, message = raised
    name = kind.rpartition(".")[2]
    if kind.startswith(_OURS):
        return StepFailure(message, code=name.removesuffix("Error"))
    text = f"{name}: {message}"
    if _DISK_FULL.search(text):
        return StepFailure(
            f"the disk is full; make room, or give a --workspace on another one ({text})",
            code="DiskFull",
        )
    if _OUT_OF_MEMORY.search(text):
        return StepFailure(f"ran out of memory; {_MORE_MEMORY} ({text})", code="OutOfMemory")
    return StepFailure(text, code="StepFailed")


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
