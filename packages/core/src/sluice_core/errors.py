"""The operator's errors, grouped by who must act.

SluiceError
├─ SpecError                  the user must edit the object
│  └─ UnsupportedRoutingError   the engine cannot route the traffic
└─ ExternalError              a retry may help
   ├─ ServingEngineError        the engine rejected or failed a request
   │  ├─ PortTakenError           another program is using the port (local mode)
   │  └─ ModelNotFoundError       there is no model package at a URI (local mode)
   └─ ClusterError              an API server request failed (`sluice_kube.errors`)
      └─ DamagedError             the object's file cannot be read (local mode)

Validators raise `InvalidValueError`, which is a `ValueError`.
Any other exception is a bug.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Self

from sluice_kube.errors import ClusterError, ExternalError, SluiceError


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """One validation failure in a document."""

    code: str
    """Stable identifier of the cause."""
    field: str
    """Path of the invalid field or of its parent. Empty if the whole document is invalid."""
    message: str
    rule: str = ""
    """Name of the violated admission rule, if any."""

    def with_prefix(self, prefix: str) -> Self:
        """Return a copy in which every line of the message starts with the prefix."""
        return replace(self, message=prefix + self.message.replace("\n", f"\n{prefix}"))


class SpecError(SluiceError):
    """The object is invalid. The message names the field and a remedy."""

    _problems: tuple[Problem, ...] = ()

    @classmethod
    def from_problems(cls, problems: Iterable[Problem]) -> Self:
        """Return an error with one line per problem and the code of the first problem."""
        found = tuple(problems)
        error = cls("\n".join(problem.message for problem in found), code=found[0].code)
        error._problems = found
        return error

    @property
    def problems(self) -> tuple[Problem, ...]:
        """The individual validation failures."""
        return self._problems or (Problem(code=self.code, field="", message=str(self)),)


class UnsupportedRoutingError(SpecError):
    """The selected engine cannot route the desired traffic."""


class ServingEngineError(ExternalError):
    """The serving engine rejected or failed to apply the desired traffic."""


class PortTakenError(ServingEngineError):
    """Another program is listening on a port that the user chose."""


class ModelNotFoundError(ServingEngineError):
    """There is no model package at the URI of a revision."""


class DamagedError(ClusterError):
    """The file of an object cannot be read. The message names the file."""
