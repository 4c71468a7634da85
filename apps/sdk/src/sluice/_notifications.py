"""Test notifications."""

from typing import TYPE_CHECKING

from sluice._base import ClientBase, PathLike, to_path
from sluice._boundary import public
from sluice.errors import InvalidInputError

if TYPE_CHECKING:
    from sluice.services.notifications import NotificationResult


class Notifications(ClientBase):
    """The methods of `Client` for notifications."""

    @public
    def test_notifications(
        self, *receivers: str, file: PathLike | None = None
    ) -> "list[NotificationResult]":
        """Send a test notification from this machine, and return the result for each receiver.

        Args:
            receivers: The names of the receivers. Defaults to all.
            file: The receivers file. Defaults to that of local mode.
        """
        from sluice.services.notifications import send_test_notifications

        if file is None and not self._target.traits.reads_local_files:
            raise InvalidInputError(
                "only the operator can read the receivers of a cluster",
                hint="pass a copy as `file`",
                code="NoReceivers",
            )
        return send_test_notifications(self._target.home, receivers, to_path(file))
