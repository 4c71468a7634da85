"""Deletes the stored outputs of the pipeline runs that have read a subject."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyarrow import fs
from sluice_base.environment import STORE_LOCK
from sluice_components.ingest.stores import Store, find_store
from sluice_components.privacy.index import SubjectIndex
from sluice_components.privacy.ledgers import record_home
from sluice_components.privacy.plan import INDEX_FILE
from sluice_components.workspace import lock_workspace
from sluice_pipelines.cache import StepCache
from sluice_pipelines.workspace import RUN_FOLDER, Workspace

from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.erasure.subject_search import SubjectSearch
from sluice.services.installation.choice import choose_installation

LAUNCHER: Final = "kfp-launcher"
"""The ConfigMap with the location of Kubeflow's artifacts."""
_KUBEFLOW_RUN: Final = re.compile(r"(?:.*?/)??(?P<pipeline>[^/]+)/[0-9a-f]{8}-[0-9a-f-]{27}(?=/)")
_REPORT_FOLDER: Final = re.compile(r"(?P<pipeline>[^/]+)-\d+(?=/)")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Folder:
    """The outputs of one run, or the reports of one version."""

    store: Store
    path: str
    pipeline: str
    files: Sequence[str]

    @property
    def indexes(self) -> list[str]:
        return [one for one in self.files if one.endswith(f"/{INDEX_FILE}")]

    def has_task(self, name: str) -> bool:
        return any(one.startswith(f"{self.path}/{name}/") for one in self.files)

    def read(self, file: str) -> bytes:
        with self.store.open(file) as stream:
            return bytes(stream.read())

    def delete(self) -> None:
        """Delete the index last, so that an interrupted erasure finds the folder again."""
        indexes = self.indexes
        for file in sorted(self.files, key=lambda one: one in indexes):
            self.store.system.delete_file(file)
        if not self.store.root:
            self.store.system.delete_dir(self.path)


def erase_workspace(erasure: Erasure) -> Removal | None:
    """Delete the step outputs, reports and logs in the workspace that may hold a subject.

    Raises:
        ProjectError: A run is in progress.
    """
    place = Workspace(root=erasure.workspace.absolute())
    if not place.root.is_dir():
        return None
    if not erasure.dry_run and (home := choose_installation(erasure.target).locate_file()):
        record_home(place.root, home)
    search = SubjectSearch(erasure.subjects)
    with lock_workspace(place.root):
        runs = _list_folders(str(place.outputs), RUN_FOLDER)
        reports = _list_folders(str(place.reports), _REPORT_FOLDER)
        doomed = _select(runs, search)
        doomed += [one for one in runs if one not in doomed and _may_quote(one, erasure.subjects)]
        outdated = _select(reports, search)
        if not erasure.dry_run:
            _delete_local(place, doomed, outdated)
    unindexed = _list_unindexed(one for one in runs if one.pipeline.startswith("train-"))
    return Removal(
        counts={"runs": len(doomed), "reports": len(outdated)},
        found=search.found,
        problem=search.describe_missing_key(),
        gaps=_describe_unindexed(unindexed, "delete them with `sluice gc --older-than 0s`"),
    )


def erase_kubeflow(erasure: Erasure) -> Removal | None:
    """Delete the artifacts of a cluster's Kubeflow runs that may hold a subject."""
    if not erasure.target.traits.runs_pods:
        return None
    from sluice.services.installation.cluster.registry import provide_store  # noqa: PLC0415 - slow
    from sluice.services.installation.cluster_services import connect  # noqa: PLC0415 - slow to import

    with STORE_LOCK, connect(erasure.target) as installation:
        if root := installation.read_config_map(LAUNCHER).get("defaultPipelineRoot"):
            provide_store(installation)
            return erase_artifacts(erasure, root.partition("?")[0].replace("minio://", "s3://"))
        if not installation.has_kubeflow:
            return None
    gap = f"not searched, because the ConfigMap {LAUNCHER} has no defaultPipelineRoot"
    return Removal(gaps=(gap,))


def erase_artifacts(erasure: Erasure, root: str) -> Removal:
    """Delete the runs under a pipeline root, whose paths are `PIPELINE/RUN_ID/TASK/UUID/OUTPUT`.

    A cached task writes nothing, which is why `index-subjects` copies the index into each run.

    Raises:
        OSError: The object store is unavailable, or refuses a deletion.
    """
    search, runs = SubjectSearch(erasure.subjects), _list_folders(root, _KUBEFLOW_RUN)
    batches = [one for one in runs if one.pipeline.startswith("predict-")]
    runs = [one for one in runs if not one.pipeline.startswith("predict-")]
    doomed = _select(runs, search) + [one for one in batches if _may_quote(one, erasure.subjects)]
    for run in () if erasure.dry_run else doomed:
        run.delete()
    gaps = _describe_unindexed(_list_unindexed(runs), f"delete them under {root}")
    reviewed = {one.pipeline for one in runs if one not in doomed and one.has_task("add-reviews")}
    if reviewed:
        gaps += (
            f"the reviewed rows in the runs of {', '.join(sorted(reviewed))} were not searched",
        )
    note = "a bucket with versioning keeps the deleted objects until their versions expire"
    return Removal(
        counts={"runs": len(doomed)},
        found=search.found,
        problem=search.describe_missing_key(),
        gaps=gaps,
        notes=(note,) if doomed else (),
    )


def _list_folders(address: str, pattern: re.Pattern[str]) -> list[_Folder]:
    store = find_store(address)
    store.inspect(address)  # finds the region of a bucket
    root, files = store.to_path(address).rstrip("/"), defaultdict[tuple[str, str], list[str]](list)
    for one in store.system.get_file_info(
        fs.FileSelector(root, recursive=True, allow_not_found=True)
    ):
        # A deletion leaves an empty marker for the folder, which some stores list as a file.
        has_data = one.is_file and (one.size or not store.root)
        if has_data and (match := pattern.match(one.path.removeprefix(f"{root}/"))):
            files[f"{root}/{match[0]}", match["pipeline"]].append(one.path)
    return [
        _Folder(store=store, path=path, pipeline=pipeline, files=own)
        for (path, pipeline), own in sorted(files.items())
    ]


def _select(folders: Sequence[_Folder], search: SubjectSearch) -> list[_Folder]:
    """Return the folders that have a subject, or that cannot be shown to have none.

    Those from before a project named its subject come first, because only the indexes of the
    others show that it has subjects.
    """
    indexed = {one.pipeline for one in folders if one.indexes}
    earlier = [one for one in folders if one.pipeline in indexed and not one.indexes]
    return earlier + [one for one in folders if one.indexes and _has_subject(one, search)]


def _has_subject(folder: _Folder, search: SubjectSearch) -> bool:
    try:
        index = SubjectIndex.parse(folder.read(folder.indexes[0]))
    except ValueError:
        return True
    found = search.test(index)
    return not search.lacks_key if found is None else found


def _may_quote(run: _Folder, subjects: Sequence[str]) -> bool:
    """Return whether a local run has reviewed rows, or the report of a batch names a subject."""
    if not run.pipeline.startswith("predict-"):
        return run.has_task("fingerprint-reviews")
    contents = map(run.read, run.files)
    return any(subject.encode() in content for content in contents for subject in subjects)


def _delete_local(place: Workspace, runs: Sequence[_Folder], reports: Sequence[_Folder]) -> None:
    paths = {Path(run.path).resolve() for run in runs}
    for entry, folders in StepCache(place.cache, place.outputs).list_entries():
        if not paths.isdisjoint(folders):
            entry.unlink()
    for path in paths:
        place.locate_log(path.name).unlink(missing_ok=True)
    for folder in (*runs, *reports):
        folder.delete()


def _list_unindexed(runs: Iterable[_Folder]) -> Iterator[str]:
    indexes = Counter[str]()
    for run in runs:
        indexes[run.pipeline] += len(run.indexes)
    return (pipeline for pipeline, count in indexes.items() if not count)


def _describe_unindexed(pipelines: Iterable[str], remedy: str) -> tuple[str, ...]:
    if names := ", ".join(pipelines):
        note = f"the outputs of {names} have no subject index and were not searched"
        return (f"{note}; if they hold personal data, {remedy}",)
    return ()
