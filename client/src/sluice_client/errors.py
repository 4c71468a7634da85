"""The exceptions of the prediction client. The package `sluice` raises the same classes."""

from collections.abc import Mapping


class SluiceError(Exception):
    """Base class of the exceptions that the Python API raises.

    Attributes:
        code: A stable identifier of the cause. The message may change between releases.
        cause_code: The more specific code of a failed pipeline step's error, or else `code`.
        problem: What failed, and where.
        hint: What to do about it. Empty if the problem includes the remedy, or there is none.
        params: The values that the error is about, such as the `step` that failed.
    """

    def __init__(
        self,
        *args: object,
        code: str = "",
        cause_code: str = "",
        hint: str = "",
        params: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        self.cause_code = cause_code or self.code
        self.problem = args[0] if len(args) == 1 and isinstance(args[0], str) else str(self)
        self.hint = hint
        self.params = dict(params or {})
        if hint:
            self.args = (self.problem + "; " + hint,)


class InvalidInputError(SluiceError, ValueError):
    """An argument, a file or the data is invalid. The message states what to change."""


class NotFoundError(SluiceError, LookupError):
    """The deployment, model, run or other object does not exist."""


class AccessError(SluiceError):
    """The credentials are missing or invalid, or do not permit the operation."""


class UnavailableError(SluiceError):
    """A server is not running, is unreachable or is overloaded. A retry may succeed."""


class TaskError(SluiceError):
    """A task of an orchestrator failed.

    Attributes:
        is_final: Whether a retry would fail in the same way, as after a rollback.
    """

    def __init__(
        self, *args: object, code: str = "", cause_code: str = "", is_final: bool = False
    ) -> None:
        super().__init__(*args, code=code, cause_code=cause_code)
        self.is_final = is_final


class SluiceWarning(UserWarning):
    """A problem that did not stop the operation."""
