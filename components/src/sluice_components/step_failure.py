"""Reports failures that a retry cannot fix, so that the orchestrator does not retry the step.

Kubeflow's launcher exits with status 1 whatever the step's own status is. The step therefore writes
the container's termination message, which Argo's retry expression reads as `lastRetry.message`.
`sluice train --pods` finds the same text in the step's log.
"""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from sluice_base.errors import CODE_MARK, CodedError
from sluice_kube.errors import (
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    SluiceError,
)
from sluice_package.errors import PackageError

from sluice_components.errors import (
    ComponentError,
    RegistryUnavailableError,
    StoreUnavailableError,
)

NOT_RETRIED: Final = "Failed permanently"
"""The start of the message. The retry expression in helm/kfp/templates/argo.yaml matches it."""
TERMINATION_LOG: Final = Path("/dev/termination-log")
_LONGEST_MESSAGE: Final = 1000
"""The kubelet keeps only the last 4 KiB, and a character takes up to 4 bytes."""
_IN_STEP: Final = "_KFP_RUNTIME"
"""Kubeflow's SDK sets this variable for every step."""
_IN_LAUNCHER: Final = "KFP_POD_NAME"
"""Kubeflow's backend sets this variable in the Pod of a step."""
_TRANSIENT: Final = frozenset(
    {
        "BatchNotRecorded",
        "DownloadFailed",
        "IncompleteFile",
        "ModelServerStartFailed",
        "NoSparkWorkers",
        "NoStableRevision",
        "OutputLocked",
        "RequestFailed",
        "RetryAfterTooLong",
        "SignatureStoreFailed",
        "SourceChanged",
        "SparkJobFailed",
        "SparkUnavailable",
        "UnreadableFile",
        "WriteFailed",
    }
)
"""The codes of errors that can disappear without any change to the project or its data."""
_OUTAGES: Final = frozenset(
    {"DownloadFailed", "RequestFailed", "SourceChanged", "SparkUnavailable"}
)
"""Those of them that are likely to pass within seconds or minutes."""
_ACCESS_DENIED: Final = re.compile(
    r"AWS Error (ACCESS_DENIED|INVALID_ACCESS_KEY_ID|SIGNATURE_DOES_NOT_MATCH)"
)
"""How Arrow reports that an object store rejects the credentials."""


def is_permanent(error: BaseException) -> bool:
    """Return whether a step would fail in the same way again. Unknown errors are retried."""
    match error:
        case StoreUnavailableError():
            return _ACCESS_DENIED.search(str(error)) is not None
        case RegistryUnavailableError():
            return False
        case ComponentError():
            return error.code not in _TRANSIENT
        case PackageError() | ForbiddenError() | InvalidError() | KindNotInstalledError():
            return True
        case SluiceError():
            return error.code == "ModelNotPromoted"
        case _:
            return False


def is_outage(error: BaseException) -> bool:
    """Return whether an error is known to be temporary, so that a local run retries the step."""
    if isinstance(error, StoreUnavailableError | RegistryUnavailableError):
        return not is_permanent(error)
    return isinstance(error, ComponentError) and error.code in _OUTAGES


@contextmanager
def report_permanent_failure(termination_log: Path = TERMINATION_LOG) -> Iterator[None]:
    """Report a permanent error of a step. Use it as a decorator of the step's entry point.

    Raises:
        SystemExit: The step runs in Kubeflow, whose UI then shows the message without a traceback.
    """
    try:
        yield
    except Exception as error:
        if _IN_STEP in os.environ and isinstance(error, CodedError):
            sys.stderr.write(f"\n{CODE_MARK}{error.code}\n")
        if _IN_STEP not in os.environ or not is_permanent(error):
            raise
        message = f"{NOT_RETRIED}: {error}"
        sys.stdout.flush()
        print(f"\n{message}\n", file=sys.stderr, flush=True)  # noqa: T201 - to the log
        if _IN_LAUNCHER not in os.environ:
            raise
        with suppress(OSError):  # the step is then retried, which only costs time
            termination_log.write_text(message[:_LONGEST_MESSAGE], "utf-8", errors="replace")
        raise SystemExit(1) from error
