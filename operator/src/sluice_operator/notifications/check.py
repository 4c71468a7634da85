"""Sends test notifications."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from sluice_core.api.status import NotificationStatus
from sluice_core.errors import SpecError

from sluice_operator.notifications.events import TEST, create_id
from sluice_operator.notifications.receivers import ReceiversFile
from sluice_operator.notifications.send import SendResult, send

_KEY = ("default", "example")
_MESSAGE = "This is a test notification from Sluice. No rollout was affected."


def send_tests(file: ReceiversFile, names: Sequence[str] = ()) -> dict[str, SendResult]:
    """Send one test notification to each named receiver, or to all, without retries.

    Raises:
        SpecError: The file is unreadable or invalid, or does not define the receivers.
    """
    receivers = file.parse(file.read())
    if not receivers:
        raise SpecError(
            f"no receivers are defined; list them under `receivers` in {file.path}",
            code="NoReceivers",
        )
    if unknown := [name for name in names if name not in receivers]:
        raise SpecError(
            f"{file.path}: receiver {unknown[0]} not found; defined receivers:"
            f" {', '.join(receivers)}",
            code="UnknownReceiver",
        )
    now = datetime.now(UTC)
    event = NotificationStatus(
        id=create_id(),
        type=TEST,
        time=now,
        revision="example-00000000",
        reason="Test",
        message=_MESSAGE,
    )
    with ThreadPoolExecutor() as pool:
        sent = {
            name: pool.submit(send, receivers[name], file.path.parent, _KEY, event)
            for name in dict.fromkeys(names or receivers)
        }
    return {name: result.result() for name, result in sent.items()}
