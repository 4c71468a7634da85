"""The Kubeflow training pipeline of a project, and its schedule."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice._base import PathLike, make_absolute
from sluice._boundary import public, translate_errors
from sluice._options import require_text
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice.services.training.remote import PipelineOptions

_ARGUMENTS: Final = {f"--{name}": name for name in ("settings", "host", "image")}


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
    def compile(self, path: PathLike, *, objects: bool = False) -> None:
        """Write the pipeline to a YAML file.

        Args:
            path: The file to write.
            objects: Whether to write a Pipeline and a PipelineVersion for kubectl.
        """
        from sluice.services.training.remote import compile_for_cluster

        with self._resolve(kubeflow=False) as options:
            text = compile_for_cluster(options, objects=objects)
        make_absolute(path).write_text(text, encoding="utf-8")

    @public
    def upload(self) -> list[str]:
        """Upload the project's local sources to the object store, and return their URIs."""
        from sluice.services.training.installation import upload_project

        return upload_project(self._options)

    @public
    def schedule(self, cron: str) -> Schedule:
        """Train on a schedule, which replaces the project's previous one.

        Args:
            cron: The minute, hour, day, month and weekday in UTC, such as `30 4 * * 1`.
        """
        from sluice.services.training.remote import replace_schedule

        require_text(cron, "cron")
        with self._resolve(kubeflow=True) as options:
            made = replace_schedule(options, cron)
        return build_schedule(made["name"], made)

    @public
    def schedules(self) -> list[Schedule]:
        """Return the project's schedules."""
        from sluice.services.training.remote import find_schedules

        with self._resolve(kubeflow=True) as options:
            return [build_schedule(one["name"], one) for one in find_schedules(options)]

    @public
    def unschedule(self) -> bool:
        """Delete the schedule, and return whether there was one. Active runs continue."""
        from sluice.services.training.remote import delete_schedules

        with self._resolve(kubeflow=True) as options:
            deleted, disabled = delete_schedules(options)
        if disabled:
            warn(
                "a schedule was disabled but not deleted, because a run is still active; call"
                " `unschedule()` again when it has finished"
            )
        return bool(deleted or disabled)

    @contextmanager
    def _resolve(self, *, kubeflow: bool) -> Iterator["PipelineOptions"]:
        from sluice.services.training.installation import resolve_options

        with (
            translate_errors(_ARGUMENTS),
            resolve_options(self._options, kubeflow=kubeflow) as found,
        ):
            yield found
