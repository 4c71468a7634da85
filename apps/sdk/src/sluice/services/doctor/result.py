"""The result of one check: an object's status, a message and a suggested command."""

from dataclasses import dataclass
from enum import StrEnum

from sluice.services.doctor.group import Group
from sluice.services.doctor.reader import Unknown
from sluice.services.doctor.suggested_commands import SuggestedCommands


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


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResult:
    """The result of one check."""

    group: Group
    object: str
    """The object as kubectl names it, with its namespace if that is not the release's."""
    status: CheckStatus
    message: str
    next_command: str = ""
    """The suggested command. Every failure has one."""


@dataclass(frozen=True, slots=True)
class ResultFactory:
    """Creates the results of one group."""

    group: Group

    def ok(self, subject: str, message: str) -> CheckResult:
        """Return a passing result."""
        return self._result(subject, CheckStatus.OK, message, "")

    def warning(self, subject: str, message: str, step: str) -> CheckResult:
        """Return a result for an object that works but needs attention."""
        return self._result(subject, CheckStatus.WARNING, message, step)

    def failure(self, subject: str, message: str, step: str) -> CheckResult:
        """Return a result for an object that does not work."""
        return self._result(subject, CheckStatus.FAILURE, message, step)

    def not_installed(self, subject: str, message: str, step: str = "") -> CheckResult:
        """Return a result for an optional object that is absent."""
        return self._result(subject, CheckStatus.NOT_INSTALLED, message, step)

    def not_asked(self, subject: str, message: str, step: str = "") -> CheckResult:
        """Return a result for a skipped check, with the reason."""
        return self._result(subject, CheckStatus.NOT_ASKED, message, step)

    def unknown(self, subject: str, unknown: Unknown, commands: SuggestedCommands) -> CheckResult:
        """Return a result for a check that was skipped because a lookup failed."""
        step = commands.list_permissions() if unknown.refused else commands.readyz()
        return self._result(subject, CheckStatus.NOT_ASKED, unknown.why, step)

    def _result(self, subject: str, status: CheckStatus, message: str, step: str) -> CheckResult:
        plain = " ".join(message.split())
        return CheckResult(
            group=self.group, object=subject, status=status, message=plain, next_command=step
        )
