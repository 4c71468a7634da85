"""`sluice rollout init --retrain`: makes a project and its new deployment fit together."""

import math
import os
import re
from dataclasses import dataclass
from datetime import timedelta
from json import dumps
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Final
from zlib import crc32

from sluice_base.text import Text
from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_core.api.scalars import format_with_days
from sluice_package.package import ModelPackage

from sluice.services.messages.notices import inform, warn

BACKTEST_LABELS: Final = 2000
"""The labels that the default quality gate needs."""
MIN_PERCENT, MAX_PERCENT = 10, 25
_LONGEST_NAME: Final = 52
_SETTINGS: Final = """\
  # Drift or decay starts a training run, whose version gets the alias and is rolled out.
  retraining:
    {runner}
    {schedule}
"""
_CRON: Final = '# schedule: "0 4 1 * *"  # also train at this time, in UTC'
_AUTO: Final = "schedule: auto  # weekly, or every 4 weeks if past refits gained nothing"


@dataclass(frozen=True, slots=True)
class RetrainedProject:
    """The project that trains the versions of a deployment."""

    file: Path
    project: Project

    @property
    def uri(self) -> str:
        """The alias that each training run moves."""
        return f"models:/{self.project.registered_name}@{self.project.registration.alias}"

    def format_settings(self, deployment_file: Path, namespace: str) -> str:
        """Return the commented `spec.retraining`."""
        path = os.path.relpath(self.file.resolve(), deployment_file.parent.resolve())
        runner = f"project: {dumps(path, ensure_ascii=False)}"
        if namespace:
            runner = f"cronJob: {name_cron_job(self.project.registered_name)}"
        return _SETTINGS.format(runner=runner, schedule=_AUTO if self.project.time else _CRON)

    def add_reserve(self, rows: int) -> bool:
        """Add `reserve` to a project that refits on all its rows. Return whether it was added.

        A project with a time gets none. Its newest rows are the most useful ones, and rows from
        between the training rows say little about the future.
        """
        if self.project.reserve or self.project.time or not self.project.refit:
            return False
        percent = min(max(math.ceil(200 * BACKTEST_LABELS / rows), MIN_PERCENT), MAX_PERCENT)
        line = f"reserve: {{share: {percent / 100:g}}}"
        if not _add_line(self.file, line):
            warn(f"{self.file} could not be edited; add `{line}` to it, for backtests")
            return False
        inform(f"{self.file}: added `{line}`, so that a backtest can judge each new version")
        if (reserved := rows * percent // 100) < BACKTEST_LABELS:
            warn(
                f"{self.file}: the reserve has about {reserved:,} rows, and a backtest needs"
                f" {BACKTEST_LABELS:,}, so new versions wait for live labels until the table grows"
            )
        return True

    def add_label_delay(self, delay: timedelta) -> None:
        """Add `label_delay` to a project with a time, unless it already waits that long."""
        project = self.project
        if project.time is None or project.known_after >= delay:
            return
        line = f"label_delay: {format_with_days(delay)}"
        if project.label_delay is None and _add_line(self.file, line):
            inform(f"{self.file}: added `{line}`, so that past fits use only known labels")
        else:
            warn(f"{self.file}: set `{line}` in it, so that past fits use only known labels")


def name_cron_job(model: str) -> str:
    """Return the name of a model's CronJob and ConfigMap, within the 52 characters allowed."""
    name = f"train-{model}"
    return name if len(name) <= _LONGEST_NAME else f"{name[:43]}-{crc32(name.encode()):08x}"


def read_project(file: Path, name: str) -> RetrainedProject:
    """Load the project that retrains a model.

    Raises:
        ProjectError: The file is missing or invalid, or its versions would not reach the model.
    """
    if not file.is_file():
        raise ProjectError(
            Text("{--retrain} needs the project that trains {}, but {} is not a file", name, file),
            hint=Text("specify it with {--project}, or create it with {sluice init}"),
            code="ProjectFileNotFound",
        )
    project = load_project(file)
    if project.registered_name != name:
        raise ProjectError(
            f"{file} trains the model {project.registered_name}, not {name}",
            hint=Text("correct the name, or specify another file with {--project}"),
            code="ModelNameMismatch",
        )
    return RetrainedProject(file, project)


def count_rows(package: ModelPackage) -> int:
    """Return the number of rows from which a model has learned."""
    return max([1, *(one.count for one in package.profile.columns.values())])


def _add_line(file: Path, line: str) -> bool:
    """Add a top-level key, unless the file is read-only or would become invalid."""
    file = file.resolve()
    text = file.read_bytes().decode()
    end = "\r\n" if "\r\n" in text else "\n"
    edited, count = re.subn(
        rf"(?m)^#{line.partition(' ')[0]} [^\r\n]*", lambda _: line, text, count=1
    )
    content = (edited if count else f"{text.rstrip()}{end}{line}{end}").encode()
    try:
        with NamedTemporaryFile(dir=file.parent, suffix=file.suffix) as trial:
            trial.write(content)
            trial.flush()
            load_project(Path(trial.name))
        file.write_bytes(content)
    except (OSError, ProjectError):
        return False
    return True
