"""The errors of the components, grouped by what must be fixed, and problems in a project file.

ComponentError
├─ ProjectError        the project file must be edited
├─ OwnCodeError        a function of the team must be fixed
├─ SecretError         a file with a password or key must be readable
├─ ModelServerError    the serving runtime must be installed and able to load the package
├─ ExportError         the package must have a compiled model, and the directory must be free
├─ DataError           the data or the contract in the project file must be fixed
│  ├─ SourceError        a file is missing, empty, unreadable or lacks a column
│  │  └─ StoreUnavailableError  the object store is unavailable
│  ├─ JoinError          the right side of a join is not unique, or names collide
│  ├─ ContractError      the data set as a whole violates the schema
│  ├─ TargetError        the target cannot be learned
│  └─ LeakageError       the training rows and the hold-out overlap
└─ ModelError          the model must be improved, or its rules changed
   ├─ TrainingError      the estimator could not be fitted
   ├─ AcceptanceError    an acceptance rule is not met
   └─ RegistrationError  the package does not meet the registry's requirements
      └─ RegistryUnavailableError  the registry is unavailable

API server failures raise a ClusterError from `sluice_kube.errors`. DeployError is one of these, and
means that a rollout did not end with the model serving. Validators raise InvalidValueError, which
their callers report as one of these errors. Any other exception is a bug.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from sluice_base.errors import CodedError
from sluice_base.text import get_text
from sluice_kube.errors import ClusterError

KeyPath = tuple[str | int, ...]
"""Keys and list positions from the top of the file down to a value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A validation problem in a project file."""

    path: KeyPath
    code: str
    """Stable identifier of the cause. The message may change between releases."""
    message: str
    """The problem and how to fix it, without the position."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FilePosition:
    """A position in the project file."""

    line: int
    """Line number, starting at 1."""
    column: int
    """Column number, starting at 1."""
    path: str
    """The formatted key path, such as `schema[2].type`."""


def format_path(path: KeyPath) -> str:
    """Format a key path, for example as `schema[2].type`."""
    text = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path)
    return text.removeprefix(".")


class ComponentError(CodedError):
    """Base class of the components' expected errors."""


class ProjectError(ComponentError):
    """The project file is invalid. The message lists every problem with its line."""

    def __init__(
        self, *args: object, code: str = "", hint: str = "", problems: Iterable[Problem] = ()
    ) -> None:
        super().__init__(*args, code=code, hint=hint)
        self.problems = tuple(problems)
        """The code and key of each problem, in file order. Empty if the file was not validated."""


class OwnCodeError(ComponentError):
    """A team's step, check or training function failed, or returned something unusable."""


class SecretError(ComponentError):
    """A file that holds a password or key cannot be read."""


class ModelServerError(ComponentError):
    """The serving runtime is not installed, does not start, or refuses the package."""


class ExportError(ComponentError):
    """The package has no compiled model that runs here, or the folder cannot be written."""


class DataError(ComponentError):
    """A problem with the data prevents the stage from continuing."""

    def __init__(
        self,
        message: str = "",
        without_data: str = "",
        *,
        code: str = "",
        hint: str = "",
        params: Mapping[str, str] | None = None,
    ) -> None:
        """Keep a second message for tables with personal columns.

        Args:
            message: The error message.
            without_data: The message without any data values, if it contains some.
            code: Stable identifier of the cause.
            hint: What to do about it.
            params: The values that callers need. They must not include data values.
        """
        super().__init__(message, code=code, hint=hint, params=params)
        self.without_data = without_data or get_text(self)


class SourceError(DataError):
    """A source cannot be read, or lacks a column."""


class StoreUnavailableError(SourceError):
    """The object store is unavailable."""


class JoinError(DataError):
    """A join would duplicate rows or column names."""


class ContractError(DataError):
    """The data set as a whole violates the schema."""


class TargetError(DataError):
    """The target cannot be learned."""


class LeakageError(DataError):
    """The hold-out overlaps the training rows."""


class ModelError(ComponentError):
    """A problem with the model prevents the stage from continuing."""


class TrainingError(ModelError):
    """The estimator could not be fitted."""


class AcceptanceError(ModelError):
    """An acceptance rule is not met."""


class RegistrationError(ModelError):
    """The package does not meet the registry's requirements."""


class RegistryUnavailableError(RegistrationError):
    """The registry is unavailable."""


class DeployError(ClusterError):
    """A rollout did not end with the model serving."""
