"""The result of one check: an object's status, a message and a suggested command."""

from dataclasses import dataclass
from enum import StrEnum

from sluice.services.doctor.group import Group


class CheckStatus(StrEnum):
    """The outcome of a check."""

    OK = "ok"
    WARNING = "warning"
    """The object works, but may fail soon."""
    FAILURE = "failure"
    NOT_INSTALLED = "not installed"
    """An optional object is absent. This is neither a pass nor a failure."""
    NOT_ASKED = "not asked"
    """The check could not be run. This is neither a pass nor a failure."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of one check."""

    group: Group
    object: str
    """The object as kubectl names it, with its namespace if that is not the release's."""
    status: CheckStatus
    message: str
    next_command: str = ""
    """The suggested command. Every failure has one."""

    def __post_init__(self) -> None:
        """Put the message on one line, because it may quote a server."""
        object.__setattr__(self, "message", " ".join(self.message.split()))
