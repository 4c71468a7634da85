"""The Kubeflow training pipeline of a project, and its schedule."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice._base import PathLike, make_absolute
from sluice._boundary import public, translate_errors
from sluice._options import map_flags, require_text
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice.services.training.remote import PipelineOptions

_ARGUMENTS: Final = map_flags("settings", "host", "image")


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """A recurring Kubeflow run.

    Attributes:
        name: The name of the schedule in Kubeflow.
        next_at: When the next run starts. None if that is unknown, or the schedule is disabled.
    """

    name: str
    next_at: datetime | None


def build_schedule(name: str, found: Mapping[str, Any]) -> Schedule:
    """Return the public form of a schedule."""
    return Schedule(name=name, next_at=found["next"] and datetime.fromisoformat(found["next"]))


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingPipeline:
    """The Kubeflow pipeline that trains a project. Every method reads the project file again.

    Attributes:
        file: The project file.
    """

    file: Path
    _options: "PipelineOptions" = field(repr=False)

    @public
    @translate_errors(_ARGUMENTS)
    def compile(self, path: PathLike, *, objects: bool = False) -> None:
        """Write the pipeline to a YAML file.

        Args:
            path: The file to write.
            objects: Whether to write a Pipeline and a PipelineVersion for kubectl.
        """
        from sluice.services.training.pipeline import compile_for_cluster

        text = compile_for_cluster(self._options, objects=objects)
        make_absolute(path).write_text(text, encoding="utf-8")

    @public
    def upload(self, paths: PathLike | Sequence[PathLike] | None = None) -> list[str]:
        """Upload the project's local sources to the object store, and return their URIs.

        Args:
            paths: The files to upload instead, which need no project.
        """
        from sluice.services.training.installation import upload_files, upload_project

        if paths:
            named = [paths] if isinstance(paths, str | os.PathLike) else paths
            return upload_files(self._options.target, [make_absolute(one) for one in named])
        return upload_project(self._options)

    @public
    @translate_errors(_ARGUMENTS)
    def schedule(self, cron: str) -> Schedule:
        """Train on a schedule, which replaces the project's previous one.

        Args:
            cron: The minute, hour, day, month and weekday in UTC, such as `30 4 * * 1`.
        """
        from sluice.services.training.pipeline import replace_schedule

        made = replace_schedule(self._options, require_text(cron, "cron"))
        return build_schedule(made["name"], made)

    @public
    @translate_errors(_ARGUMENTS)
    def schedules(self) -> list[Schedule]:
        """Return the project's schedules."""
        from sluice.services.training.pipeline import list_schedules

        return [build_schedule(one["name"], one) for one in list_schedules(self._options)]

    @public
    @translate_errors(_ARGUMENTS)
    def unschedule(self) -> bool:
        """Delete the schedule, and return whether there was one. Active runs continue."""
        from sluice.services.training.pipeline import unschedule

        deleted, disabled = unschedule(self._options)
        if disabled:
            warn(
                "a schedule was disabled but not deleted, because a run is still active; call"
                " `unschedule()` again when it has finished"
            )
        return bool(deleted or disabled)
