"""The files of a workspace: the registry, step outputs, the cache, reports and logs."""

from dataclasses import dataclass
from pathlib import Path

from sluice_components.registry_address import sqlite_uri


@dataclass(frozen=True, slots=True, kw_only=True)
class Workspace:
    """The directory layout for training outputs in local mode."""

    root: Path

    @property
    def database(self) -> Path:
        """The file of the MLflow store."""
        return self.root / "mlflow.db"

    @property
    def tracking_uri(self) -> str:
        """The MLflow store for tracking and registry."""
        return sqlite_uri(self.database)

    @property
    def artifacts(self) -> Path:
        """Where MLflow keeps registered packages and reports."""
        return self.root / "artifacts"

    @property
    def outputs(self) -> Path:
        """The folder for step outputs."""
        return self.root / "outputs"

    @property
    def cache(self) -> Path:
        """The folder of the step cache."""
        return self.root / "cache"

    @property
    def reports(self) -> Path:
        """The folder of reports, with each version's report and quarantined rows in a subfolder."""
        return self.root / "reports"

    @property
    def logs(self) -> Path:
        """The folder with one log file per run."""
        return self.root / "logs"
