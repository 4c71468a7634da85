"""Finds the local receivers file, and sends test notifications."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from sluice_core.errors import SpecError
from sluice_operator.notifications.receivers import RECEIVERS_VARIABLE, ReceiversFile
from sluice_operator.notifications.send import send_tests


@dataclass(frozen=True, slots=True, kw_only=True)
class NotificationResult:
    """The result of a test notification to one receiver."""

    receiver: str
    delivered: bool
    status: int | None
    """The HTTP status, or None if there was no response."""
    error: str
    """Why the notification was not delivered, or empty if it was."""


def find_receivers_file(home: Path, file: Path | None = None) -> ReceiversFile:
    """Return the given file, the one that the environment names, or the state directory's."""
    named = file or os.environ.get(RECEIVERS_VARIABLE)
    return ReceiversFile(Path(named or home / "receivers.yaml").absolute(), is_optional=not named)


def send_test_notifications(
    home: Path, receivers: Sequence[str] = (), file: Path | None = None
) -> list[NotificationResult]:
    """Send a test notification from this machine to the named receivers, or to all.

    Raises:
        SpecError: The receivers file is unreadable or invalid, or does not define the receivers.
    """
    results = send_tests(find_receivers_file(home, file), receivers)
    return [
        NotificationResult(
            receiver=name, delivered=not one.error, status=one.status, error=one.error
        )
        for name, one in results.items()
    ]


def complete_receivers(home: Path, file: Path | None, incomplete: str) -> list[str]:
    """Return the receiver names with this prefix."""
    source = find_receivers_file(home, file)
    with suppress(SpecError):
        return [name for name in source.parse(source.read()) if name.startswith(incomplete)]
    return []
