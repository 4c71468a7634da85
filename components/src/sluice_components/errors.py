"""The errors of the components, named by what has to change.

ComponentError
├─ ProjectError        the project file must be edited
├─ SecretError         a file with a password or key must be readable
├─ ModelServerError    the serving runtime must be installed, and able to load the package
├─ ExportError         the package must have a compiled model, and the folder must be free
├─ DataError           the data must be repaired, or the contract in the project file changed
│  ├─ SourceError        a file is absent, empty, unreadable or lacks a column
│  │  └─ StoreUnavailableError  the object store does not answer
│  ├─ JoinError          the right side of a join is not unique, or names collide
│  ├─ ContractError      the data set as a whole breaks the schema
│  ├─ TargetError        there is nothing to learn from the target
│  └─ LeakageError       training rows and hold-out rows are not apart
└─ ModelError          the model must become better, or the rules for it changed
   ├─ TrainingError      the estimator could not be fitted
   ├─ AcceptanceError    an acceptance rule is not met
   └─ RegistrationError  the package lacks what the registry demands
      └─ RegistryUnavailableError  the registry does not answer

What the API server refuses or does not answer is a ClusterError of `sluice_kube.errors`, and so is
a DeployError: a rollout did not end with the model in charge.

Validators raise InvalidValueError, which their callers report as one of these errors.

Anything else that is raised is a bug.
"""

from collections.abc import Iterable

from sluice_kube.errors import ClusterError, RefusedError, UnavailableError

from sluice_components.project.problem import Problem


class ComponentError(Exception):
    """Root of the errors that the components raise on purpose."""

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class InvalidValueError(ValueError):
    """A value is invalid. This is a `ValueError` so that pydantic validators can raise it."""

    def __init__(self, message: str, *, code: str = "") -> None:
        super().__init__(message)
        self.code = code
        """Stable identifier of the cause. The message may change between releases."""


class ProjectError(ComponentError):
    """The project file is wrong; the message holds every problem with its line."""

    def __init__(self, *args: object, code: str = "", problems: Iterable[Problem] = ()) -> None:
        super().__init__(*args, code=code)
        self.problems = tuple(problems)
        """The code and key of each problem, in file order. Empty if the file was not validated."""


class SecretError(ComponentError):
    """A file that holds a password or key cannot be read."""


class ModelServerError(ComponentError):
    """The serving runtime is not installed, does not start, or refuses the package."""


class ExportError(ComponentError):
    """The package has no compiled model that runs here, or the folder cannot be written."""


class DataError(ComponentError):
    """The data does not allow the stage to go on."""

    def __init__(self, message: str = "", without_data: str = "", *, code: str = "") -> None:
        """Keep a second message for tables with personal columns.

        Args:
            message: What is wrong.
            without_data: The same without anything that stands in the data, if the message shows
                some.
            code: Stable identifier of the cause.
        """
        super().__init__(message, code=code)
        self.without_data = without_data or message


class SourceError(DataError):
    """A source cannot be read, or lacks a column."""


class StoreUnavailableError(SourceError):
    """The object store does not answer."""


class JoinError(DataError):
    """A join would multiply rows or mix up names."""


class ContractError(DataError):
    """The data set as a whole breaks the schema."""


class TargetError(DataError):
    """The target cannot be learned."""


class LeakageError(DataError):
    """The hold-out is not apart from the training rows."""


class ModelError(ComponentError):
    """The model does not allow the stage to go on."""


class TrainingError(ModelError):
    """The estimator could not be fitted."""


class AcceptanceError(ModelError):
    """An acceptance rule is not met."""


class RegistrationError(ModelError):
    """The package lacks what the registry demands."""


class RegistryUnavailableError(RegistrationError):
    """The registry does not answer."""


class DeployError(ClusterError):
    """A rollout did not end with the model in charge."""


ClusterAwayError = UnavailableError
ClusterRefusedError = RefusedError
"""Their names in the first release."""
