"""Waits for an installation to start, and stops early if waiting cannot help."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from sluice_base.text import join_names

from sluice.services.doctor.checks import run_checks
from sluice.services.doctor.group import Group
from sluice.services.doctor.images import find_unpulled, is_pull_hopeless
from sluice.services.doctor.installation import PART_OF, SERVER_NAME, Doctor
from sluice.services.doctor.reader import UnknownError
from sluice.services.doctor.release import DEFAULT_CLASS
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.workloads import find_pod_problem
from sluice.services.messages.durations import parse_option

POLL_SECONDS: Final = 3.0
_SHOWN: Final = 2
_STARTUP: Final = (Group.RELEASE, Group.STORAGE, Group.SELDON)


def parse_seconds(duration: str) -> float:
    """Return the seconds of a duration such as `10m`.

    Raises:
        ValueError: The text is not a duration.
    """
    return parse_option(duration).total_seconds()


def wait_for_start(
    look: Callable[[], Doctor], seconds: float, on_change: Callable[[str], None]
) -> tuple[CheckResult, ...]:
    """Wait until everything has started or the time is up.

    Args:
        look: Returns a doctor with no cached lookups.
        seconds: The longest time to wait.
        on_change: Called with a description whenever the set of pending objects changes.

    Returns:
        Failures that waiting cannot fix, as soon as there are any, or what has not started in time.
    """
    deadline, shown = time.monotonic() + seconds, ""
    while True:
        doctor = look()
        results = run_checks(doctor, _STARTUP)
        if final := _find_final_failures(doctor, results, is_first=not shown):
            return final
        names = dict.fromkeys(one.object for one in results if _is_pending(one))
        pending = join_names(list(names), _SHOWN)
        if not pending:
            return ()
        if time.monotonic() >= deadline:
            return tuple(
                replace(one, status=CheckStatus.FAILURE) for one in results if _is_pending(one)
            )
        if pending != shown:
            shown = pending
            on_change(f"waiting for {pending}")
        time.sleep(POLL_SECONDS)


def _is_pending(result: CheckResult) -> bool:
    is_starting = result.status is CheckStatus.WARNING and result.group is not Group.STORAGE
    return is_starting or result.status is CheckStatus.FAILURE


def _find_final_failures(
    doctor: Doctor, results: Sequence[CheckResult], *, is_first: bool
) -> tuple[CheckResult, ...]:
    """Return a failed login, a missing release or StorageClass, and images that cannot be pulled.

    A crash is not final, because a service may restart until its database is ready.
    """
    failures = tuple(one for one in results if one.status is CheckStatus.FAILURE)
    version = doctor.version_response
    if not version.fine:
        return failures if is_first or version.refused else ()
    with suppress(UnknownError):
        if not doctor.list_workloads():
            return failures
    unpulled = doctor.run(Group.RELEASE, _check_pulls)
    return (*(one for one in failures if one.object == DEFAULT_CLASS), *unpulled)


def _check_pulls(doctor: Doctor) -> None:
    """Consider the Pods of Sluice and of Seldon, which are not part of the release."""
    for pod in doctor.list_known("v1/pods"):
        name, labels = pod.name, pod.labels
        is_ours = (
            labels.get(PART_OF) == "sluice" or SERVER_NAME in labels or name.startswith("seldon")
        )
        problem = find_pod_problem(pod) if is_ours and list(find_unpulled([pod])) else None
        if problem and is_pull_hopeless(problem.message):
            doctor.about(f"pod {name}").fail(problem.message, doctor.commands.describe("pod", name))
