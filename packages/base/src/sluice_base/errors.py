"""The base class of Sluice's expected errors. Any other exception is a bug."""

from collections.abc import Mapping
from copy import copy
from typing import Any, Final, Self

from sluice_base.text import dump_text, get_text, load_text

CODE_MARK: Final = "Error code: "
"""The start of the log line with which a process passes the code of its error to its parent."""


class CodedError(Exception):
    """An error that callers can inspect without parsing its message.

    The message is the problem, followed by the hint. Either is a `Text` if it names a command or an
    option.

    Attributes:
        code: A stable identifier of the cause. Defaults to the class name without `Error`.
        cause_code: The code of the error in a pipeline step that caused this one, or else `code`.
        problem: What failed, and where.
        hint: What to do about it. Empty if the problem includes the remedy.
        params: The values that callers need, such as the file that differs.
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
        self.problem = get_text(self)
        self.hint = hint
        self.params = dict(params or {})
        if hint:
            self.args = (self.problem + "; " + hint,)

    @classmethod
    def wrap(cls, error: "CodedError", prefix: str = "") -> Self:
        """Return another error as this class. The prefix adds context, such as a file's name."""
        other = cls(prefix + error.problem, code=error.code, hint=error.hint)
        other.cause_code, other.params = error.cause_code, error.params
        return other

    def with_hint(self, hint: str) -> Self:
        """Return a copy with another hint, for a caller that knows a better remedy."""
        other = copy(self)
        other.hint, other.args = hint, (self.problem + "; " + hint,)
        return other

    def to_dict(self) -> dict[str, Any]:
        """Return JSON values, from which `load_error` restores the error in another process."""
        texts = {"problem": dump_text(self.problem), "hint": dump_text(self.hint)}
        return {"code": self.code, **texts, "params": self.params}

    def __reduce__(self) -> tuple[Any, ...]:  # type: ignore[explicit-override]  # needs Python 3.12
        """Copy and pickle without calling the constructor, whose parameters differ by subclass."""
        return _restore, (type(self), self.args), self.__dict__


class InvalidValueError(CodedError, ValueError):
    """A field or setting has an invalid value. Validators raise it for pydantic to collect."""


def load_error(values: Mapping[str, Any]) -> CodedError:
    """Return the error that `to_dict` has converted, as the base class."""
    problem, hint = load_text(values["problem"]), load_text(values["hint"])
    return CodedError(problem, code=values["code"], hint=hint, params=values["params"])


def _restore(kind: type[CodedError], args: tuple[object, ...]) -> CodedError:
    error = kind.__new__(kind)
    error.args = args
    return error
