"""Pipeline errors, and one-line explanations of failed steps."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Any, Final

from sluice_base.errors import CodedError, load_error
from sluice_base.text import Text, get_text

_OURS: Final = (
    "sluice_base.errors.",
    "sluice_components.errors.",
    "sluice_components.predict.errors.",
    "sluice_kube.errors.",
    "sluice_package.errors.",
)
"""The modules that define Sluice's errors."""

_MORE_MEMORY: Final = (
    "remove unneeded columns from `schema`, read fewer rows, or use a machine with more memory"
)
_DISK_FULL: Final = re.compile(r"No space left on device|disk is full|Disk quota exceeded")
_OUT_OF_MEMORY: Final = re.compile(
    r"MemoryError|Unable to allocate|Cannot allocate|bad_alloc|alloc of size .* failed"
)
"""The messages with which libraries report that memory is exhausted."""


class PipelineError(CodedError):
    """Base class of pipeline errors.

    PipelineError
    ├─ PipelineFailedError          a step failed; the message names the step and the cause
    ├─ RecordError                  a model's lineage is missing or unreadable
    └─ KubeflowError                a request to Kubeflow failed
       ├─ KubeflowUnavailableError  no response; a retry may succeed
       ├─ KubeflowAccessError       authentication or authorization failed
       ├─ KubeflowVersionError      the server does not provide the v2beta1 API
       ├─ KubeflowNotFoundError     there is no such run or schedule
       └─ RunFailedError            a run ended without succeeding
    """


class RecordError(PipelineError):
    """A model's lineage is missing or has a format that this version cannot read."""


class KubeflowError(PipelineError):
    """A request to Kubeflow failed."""


class KubeflowUnavailableError(KubeflowError):
    """Kubeflow is unreachable or temporarily unavailable."""


class KubeflowAccessError(KubeflowError):
    """Authentication or authorization with Kubeflow failed."""


class KubeflowVersionError(KubeflowError):
    """The server does not provide the supported Kubeflow Pipelines API."""


class KubeflowNotFoundError(KubeflowError):
    """There is no such run or schedule."""


class RunFailedError(KubeflowError):
    """A Kubeflow run ended without succeeding."""

    def __init__(self, *args: object, steps: Sequence[str] = (), code: str = "") -> None:
        super().__init__(*args, code=code)
        self.steps = tuple(steps)
        """Names of the steps that failed."""


class PipelineFailedError(PipelineError):
    """A step failed; the message names the step, the reason and the log."""

    def __init__(
        self, step: str, reason: str, log: str, *, code: str = "", cause: CodedError | None = None
    ) -> None:
        """Store the parts for callers that format the error themselves."""
        super().__init__(
            f"{step}: " + reason + f" (log: {log})",
            code=code,
            cause_code=cause.code if cause else "",
            params={**(cause.params if cause else {}), "step": step, "log": log},
        )
        if cause and cause.hint and str(cause) in reason:  # the reason is only the first paragraph
            self.problem, self.hint = f"{step}: " + cause.problem, cause.hint
        self.step = step
        self.reason = reason
        self.log = log


@dataclass(frozen=True, slots=True)
class StepFailure:
    """The cause of a failed step."""

    message: str
    code: str
    is_permanent: bool = False
    """Whether a retry would fail in the same way."""
    cause: CodedError | None = None
    """The error that the step raised. `code` names only its class, as in the first release."""


def explain_exception(
    kind: str, message: str, fields: Mapping[str, Any] | None = None
) -> StepFailure:
    """Explain an exception, given its qualified type. Only the first paragraph is kept.

    Sluice's errors get the default code of their class. Other errors are reported with their type.
    """
    first, *rest = message.split("\n")
    message = " ".join(line.strip() for line in (first, *takewhile(str.strip, rest))).strip()
    name = kind.rpartition(".")[2]
    cause = load_error(fields) if fields else None
    if cause and str(cause) == message:
        message = get_text(cause)
    if kind.startswith(_OURS):
        return StepFailure(message, code=name.removesuffix("Error"), cause=cause)
    text = f"{name}: " + message if message else name
    if _DISK_FULL.search(text):
        return StepFailure(
            Text(
                "the disk is full; free up space, or use a {--workspace} on another disk ({})", text
            ),
            code="DiskFull",
        )
    if _OUT_OF_MEMORY.search(text):
        return StepFailure(f"ran out of memory; {_MORE_MEMORY} ({text})", code="OutOfMemory")
    return StepFailure(text, code="StepFailed", cause=cause)


def explain_kill(last_line: str) -> StepFailure:
    """Explain a step that ended without an exception, given the last line of its output."""
    return StepFailure(
        f"was killed, most likely because it ran out of memory; {_MORE_MEMORY} (last output:"
        f" {last_line or 'none'})",
        code="StepKilled",
    )
