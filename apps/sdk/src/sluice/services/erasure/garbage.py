"""Frees the disk space of old local data."""

import shutil
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.errors import ProjectError
from sluice_components.project.field_types import parse_duration
from sluice_components.registry_address import find_local_path
from sluice_components.workspace import lock_workspace
from sluice_kube.resources import TRAINING_RUN
from sluice_ledger.errors import StoreError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.backend.local.supervisor import is_gateway_running
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import lock_owner_pid
from sluice_pipelines.cache import StepCache
from sluice_pipelines.workspace import RUN_FOLDER, Workspace

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.impact.inventory import Inventory, take_model_inventory
from sluice.services.impact.models import Model
from sluice.services.installation.local.archive import flush_archive
from sluice.services.installation.local.retention import expire_records
from sluice.services.installation.registry import open_workspace
from sluice.services.installation.target import Target

_OPEN_LOGS: Final = ("controller.log", "envoy.log")
_STARTING_SECONDS: Final = 3600
"""A starting or draining server may be in no status, so a log this recent counts as open."""
_MIN_FREE_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class FreedData:
    """One kind of data that was deleted, or would be."""

    kind: str
    count: int
    size: int | None
    """In bytes. A dry run cannot measure the ledger's records."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GarbageCollection:
    """The result of `sluice gc`."""

    dry_run: bool
    freed: tuple[FreedData, ...]
    models: tuple[str, ...]
    """The URIs of the deleted model versions."""
    skipped: tuple[str, ...]
    """What was left unchanged for now, and why."""

    @property
    def size(self) -> int:
        """The total in bytes."""
        return sum(one.size or 0 for one in self.freed)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        return asdict(self) | {"size": self.size}


def _parse_age(age: str | timedelta) -> timedelta:
    """Return the age in a text such as `30d`.

    Raises:
        InvalidInputError: It is not a duration, or is negative.
    """
    with suppress(ValueError, OverflowError):
        if isinstance(found := parse_duration(age), timedelta) and found >= timedelta(0):
            return found
    raise InvalidInputError(
        f"{age!r} is not an age", hint="use a value such as 30d, 12h or 0s", code="InvalidDuration"
    )


def collect_garbage(
    target: Target, workspace: Path, older_than: str | timedelta, *, models: bool, dry_run: bool
) -> GarbageCollection:
    """Delete what was last used before `older_than`, and the ledger's expired records.

    Raises:
        InvalidInputError: The age is invalid, or the target is a cluster.
        NotFoundError: There is neither a workspace nor a state directory.
    """
    age = _parse_age(older_than)
    if not target.traits.reads_local_files:
        raise InvalidInputError(
            "gc frees only local data; in a cluster, use the ledger's retention period and the"
            " lifecycle rules of the object store",
            code="LocalModeOnly",
        )
    if not (workspace.is_dir() or target.home.is_dir()):
        raise NotFoundError(
            f"there is no workspace {workspace} and no state directory {target.home}",
            hint=Text("check {--workspace} and {--home}"),
            code="NothingToCollect",
        )
    collector = _Collector(
        place=Workspace(root=workspace.resolve()),
        home=Home(root=target.home),
        inventory=take_model_inventory(target, workspace),
        before=time.time() - age.total_seconds(),
        dry_run=dry_run,
    )
    collector.clean_workspace(models=models)
    collector.clean_home()
    try:
        if not dry_run:
            flush_archive(collector.home)
    except StoreError as error:
        collector.skipped.append(f"the ledger's archive: {error}")
    return GarbageCollection(
        dry_run=dry_run,
        freed=tuple(collector.freed),
        models=tuple(collector.models),
        skipped=tuple(collector.skipped),
    )


@dataclass(slots=True, kw_only=True)
class _Collector:
    place: Workspace
    home: Home
    inventory: Inventory
    before: float
    dry_run: bool
    freed: list[FreedData] = field(default_factory=list)
    models: list[str] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)

    def clean_workspace(self, *, models: bool) -> None:
        if not self.place.root.is_dir():
            return
        with ExitStack() as stack:
            try:
                stack.enter_context(lock_workspace(self.place.root))
            except ProjectError:
                self.skipped.append("the workspace, because a run is using it")
                return
            self._clean_outputs()
            self._delete("run logs", self._select_old(self.place.logs.glob("*.log")))
            if self.inventory.gaps:
                cause = self.inventory.gaps[0]
                self.skipped.append(f"reports and models, because their use is unknown: {cause}")
                return
            needed = self._list_needed()
            kept = {one.uri.removeprefix("models:/").replace("/", "-") for one in needed}
            reports = (one for one in self.place.reports.glob("*-*") if one.name not in kept)
            self._delete("reports", self._select_old(reports))
            if models:
                self._clean_models(needed)

    def clean_home(self) -> None:
        if not self.home.root.is_dir():
            return
        self._delete("server logs", self._select_old(self._list_closed_logs()))
        size = _measure(self.home.root.glob("ledger.db*"))
        count = sum(expire_records(self.home, dry_run=self.dry_run).values())
        if self.dry_run or not size:
            saved = None
        elif self._shrink_ledger(has_deleted=bool(count)):
            saved = max(0, size - _measure(self.home.root.glob("ledger.db*")))
        else:
            return
        if count or saved:
            self.freed.append(FreedData(kind="ledger records", count=count, size=saved))

    def _shrink_ledger(self, *, has_deleted: bool) -> bool:
        """Return whether there was anything to do. `sluice up` also deletes expired records."""
        with closing(SqliteLedger(self.home.root / "ledger.db")) as ledger:
            if not (has_deleted or ledger.count_free_bytes() > _MIN_FREE_BYTES):
                return False
            ledger.purge()
        return True

    def _clean_outputs(self) -> None:
        """Keep the outputs of an old run while recent runs still reuse them."""
        entries = dict(StepCache(self.place.cache, self.place.outputs).list_entries())
        old = set(self._select_old(entries))
        used = {run for entry, runs in entries.items() if entry not in old for run in runs}
        used |= self._list_deployed_paths()
        runs = (
            one
            for one in self.place.outputs.glob("*")
            if RUN_FOLDER.fullmatch(one.name) and not _contains_any(one.resolve(), used)
        )
        self._delete("cache entries", sorted(old))
        self._delete("step outputs", self._select_old(runs))

    def _list_deployed_paths(self) -> set[Path]:
        served = (one for roles in self.inventory.served.values() for one in roles.values())
        return {path for one in served if (path := _locate(one))}

    def _list_needed(self) -> list[Model]:
        """Return the models that are deployed, have an alias, or are the newest of their name."""
        served = {one.uri for roles in self.inventory.served.values() for one in roles.values()}
        newest: dict[str, str] = {}
        for uri in self.inventory.models:
            newest.setdefault(uri.rpartition("/")[0], uri)
        kept = served | set(newest.values())
        return [one for one in self.inventory.models.values() if one.aliases or one.uri in kept]

    def _clean_models(self, needed: Sequence[Model]) -> None:
        used = {path for one in needed if (path := _locate(one))}
        old = {
            one.uri: path
            for one in self.inventory.models.values()
            if (path := _locate(one)) and path.is_relative_to(self.place.artifacts)
            if path not in used and self._select_old([path])
        }
        self.models.extend(old)
        for uri in () if self.dry_run else old:
            open_workspace(self.place.root).delete_model_version(*uri.split("/")[1:])
        self._delete("model versions", sorted(set(old.values())))
        kept = [one for one in self.inventory.models.values() if one.uri not in old]
        used |= {path for one in kept if (path := _locate(one))}
        used |= {self.place.root / s.path for m in kept if m.project for s in m.project.sources}
        for kind, pattern in (("imported packages", "packages/*"), ("tables", "data/*.parquet")):
            unused = (one for one in self.place.root.glob(pattern) if one not in used)
            self._delete(kind, self._select_old(one for one in unused if one.name[0] != "."))

    def _list_closed_logs(self) -> Iterator[Path]:
        """Yield the logs that no process writes to, and that no object refers to."""
        logs = self.home.root / "logs"
        if lock_owner_pid(self.home) is None and not is_gateway_running(self.home.root):
            runs = {name for _, name in self.home.objects.keys(TRAINING_RUN)}
            yield from (one for one in logs.glob("retraining/*") if one.name not in runs)
            yield from logs.glob("*.log")
        elif not self.inventory.gaps:
            names = {*_OPEN_LOGS}
            for one in self.inventory.deployments:
                names.add(f"{one.metadata.name}-stream.log")
                names.update(f"{revision.name}.log" for revision in one.revisions.values())
            recent = time.time() - _STARTING_SECONDS
            closed = (one for one in logs.glob("*.log") if one.name not in names)
            yield from (one for one in closed if one.stat().st_mtime < recent)

    def _select_old(self, paths: Iterable[Path]) -> list[Path]:
        return [
            path
            for path in sorted(paths)
            if not path.is_symlink()
            if max(_read_stats([path], "st_mtime"), default=self.before) < self.before
        ]

    def _delete(self, kind: str, paths: Sequence[Path]) -> None:
        if paths:
            self.freed.append(FreedData(kind=kind, count=len(paths), size=_measure(paths)))
        for path in () if self.dry_run else paths:
            if path.is_dir():
                shutil.rmtree(path)
            path.unlink(missing_ok=True)


def _locate(model: Model) -> Path | None:
    path = find_local_path(model.source) if model.source else None
    return path.resolve() if path else None


def _contains_any(folder: Path, paths: Iterable[Path]) -> bool:
    return any(path.is_relative_to(folder) for path in paths)


def _measure(paths: Iterable[Path]) -> int:
    files = (one for path in paths for one in (path, *path.rglob("*")) if one.is_file())
    return int(sum(_read_stats(files, "st_size")))


def _read_stats(paths: Iterable[Path], name: str) -> Iterator[float]:
    """Yield a field of the status of each path and of everything in it."""
    for one in (inner for path in paths for inner in (path, *path.rglob("*"))):
        with suppress(FileNotFoundError):
            yield getattr(one.lstat(), name)
