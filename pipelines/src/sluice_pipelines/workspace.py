"""The files of a workspace: the registry, step outputs, the cache, reports and logs."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from sluice_components.registry_address import sqlite_uri

RUN_FOLDER: Final = re.compile(r"(?P<pipeline>[^/]+)-(?P<time>\d{4}(?:-\d\d){5}-\d{6})")
"""The name of the folder with a run's outputs."""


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
    def checked(self) -> Path:
        """The file with the digest of the estimators that were last trained."""
        return self.cache / "estimators"

    @property
    def reports(self) -> Path:
        """The folder of reports, with each version's report and quarantined rows in a subfolder."""
        return self.root / "reports"

    @property
    def logs(self) -> Path:
        """The folder with one log file per run."""
        return self.root / "logs"

    def locate_log(self, run: str) -> Path:
        """Return the log of a run, given the name of the folder with its outputs."""
        kind, *_, year, month, day, hour, minute, second, fraction = run.split("-")
        return self.logs / f"{kind}-{year}{month}{day}T{hour}{minute}{second}.{fraction}Z.log"
