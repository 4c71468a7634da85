"""Runs the data stages on an engine, with parts that are small enough for a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from sluice_components.ingest import load_parts
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.config import Project
from sluice_components.project.engine import EngineSettings
from sluice_components.split.stage import split_plain
from sluice_components.validate.stage import validate_plain
from sluice_pipelines.arguments import build_arguments


@contextmanager
def limit_parts(rows: int) -> Iterator[None]:
    """Make `ingest` write parts of this many rows."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(load_parts, "PART_ROWS", rows)
        yield


@dataclass(frozen=True)
class Stages:
    """The data stages of a project. Each output is in `folder` under its usual name."""

    project: Project
    base: Path
    folder: Path

    def ingest(self, engine: EngineSettings | None, part_rows: int) -> dict[str, Any]:
        """Read the sources on the engine, or in memory if it is None."""
        arguments = build_arguments(self.project.model_copy(update={"engine": engine}))
        with limit_parts(part_rows):
            return ingest_plain(str(self.base), **arguments.ingest, raw=str(self.folder / "raw"))

    def validate(self) -> dict[str, Any]:
        """Validate the output of `ingest`."""
        asked = build_arguments(self.project).validate
        raw, *outputs = (str(self.folder / n) for n in ("raw", "clean", "quarantine", "page"))
        return validate_plain(raw, asked["schema"], *outputs, asked["max_quarantined"])

    def split(self, **changes: Any) -> dict[str, Any]:
        """Split the output of `validate`, with changes to the plan."""
        clean, *outputs = (str(self.folder / name) for name in ("clean", "train", "holdout"))
        return split_plain(clean, build_arguments(self.project).plan | changes, *outputs)
