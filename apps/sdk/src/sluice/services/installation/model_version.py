"""A registered version of a model."""

from dataclasses import dataclass, field
from pathlib import Path

from typing_extensions import override

from sluice.services.installation.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelVersion:
    """A registered version of a model. `str()` returns its URI.

    Attributes:
        name: The name of the registered model.
        version: The version number.
        digest: The SHA-256 digest of the model package, as `sha256:…`.
        workspace: The local workspace whose registry has the version, or None for a cluster.
        cluster: The cluster whose registry has the version, or None for a local workspace.
    """

    name: str
    version: int
    digest: str = field(repr=False)
    workspace: Path | None = field(default=None, repr=False)
    cluster: Target | None = field(default=None, repr=False)

    @property
    def uri(self) -> str:
        """The URI of the version, such as `models:/churn/3`."""
        return f"models:/{self.name}/{self.version}"

    @override
    def __str__(self) -> str:
        return self.uri
