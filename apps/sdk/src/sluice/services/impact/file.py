"""Traces a changed data file, custom function module or project file."""

import os
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from sluice_base.text import Text
from sluice_components.credentials import strip_login
from sluice_components.ingest.folder_tree import would_read
from sluice_components.ingest.source_file import join_address
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.includes import list_view_files
from sluice_components.project.own_code import find_own_code
from sluice_components.project.yaml_document import read_document
from sluice_core.api.retraining import Trigger

from sluice.services.impact.change import Use
from sluice.services.impact.graph import (
    Effect,
    StepImpact,
    build_graph,
    compare_graphs,
    find_readers,
    spread_change,
)
from sluice.services.impact.inventory import Inventory, ProjectFile
from sluice.services.impact.models import Model
from sluice.services.monitor.objects import suggest_names

DATA, FUNCTION, PROJECT = "data", "function", "project"


@dataclass(frozen=True, kw_only=True)
class FileChange:
    """A change to a file, which need not exist yet, or to the data and modules in a folder."""

    address: str
    inventory: Inventory
    draft: Project | None = None
    """The edited version of a project file."""

    def trace_project(self, found: ProjectFile) -> Use | None:
        """See `Change`."""
        if self._is_project_file(found):
            return _compare_draft(found, self.draft) if self.draft else _trace_any_edit(found)
        if self._is_view_file(found):
            return replace(_trace_any_edit(found), why="defines a view, so any step may change")
        uses = self._find_uses(found.project, found.bases)
        if not uses:
            return None
        changed, triggers = dict[str, str](), []
        if DATA in uses.values():
            changed |= dict.fromkeys(find_readers(found.graph), "reads it")
            triggers.append(Trigger.NEW_DATA)
        if FUNCTION in uses.values():
            changed |= dict.fromkeys(_find_code_users(found, uses), "uses its code")
            triggers.append(Trigger.NEW_CODE)
        return Use(
            role=min(uses.values()),
            why="; ".join(uses),
            triggers=tuple(triggers),
            steps=spread_change(found.graph, changed),
        )

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """Resolve the lineage's paths against a project of the same name, or else any folder."""
        same = [one for one in self.inventory.projects if one.project.name == project.name]
        if any(self._is_project_file(one) and one.project != self.draft for one in same):
            return Use(role=PROJECT, why=f"trained from the project {project.name}")
        if any(map(self._is_view_file, same)):
            return Use(role=PROJECT, why=f"defines a view of the project {project.name}")
        bases = [base for one in same for base in one.bases]
        parts = _normalize(self.address).split("/")
        above = ["/".join(parts[:end]) for end in range(2, len(parts))]
        uses = self._find_uses(project, bases or above or ["/"])
        if not uses:
            return None
        doubt = "" if same else " (by name only: its project file was not found)"
        return Use(role=min(uses.values()), why="; ".join(uses) + doubt)

    def explain_absence(self) -> str:
        """See `Change`."""
        known = [str(one.file) for one in self.inventory.projects]
        for one in self.inventory.projects:
            paths = (path for path, _, _ in _list_inputs(one.project))
            known += [strip_login(join_address(one.file.parent, path)) for path in paths]
        near = suggest_names(self.address, known)
        return (
            "no inspected project or model uses this as a source, custom function or project file;"
            f" {near}"
        )

    def _is_project_file(self, found: ProjectFile) -> bool:
        return _normalize(str(found.file)) == _normalize(self.address)

    def _is_view_file(self, found: ProjectFile) -> bool:
        paths = list_view_files(read_document(found.file).values).values()
        return any(
            _normalize(str(found.file.parent / p)) == _normalize(self.address) for p in paths
        )

    def _find_uses(self, project: Project, bases: Sequence[str]) -> dict[str, str]:
        """Map the description of each use to its role."""
        return {
            why: role
            for path, role, why in _list_inputs(project)
            if any(_overlaps(join_address(base, path), self.address) for base in bases)
        }


def _list_inputs(project: Project) -> Iterator[tuple[str, str, str]]:
    """Yield the path, role and description of each input."""
    joined = {id(join.source): join.names for join in project.joins}
    joined |= {id(view.source): view.names for view in project.views}
    for source in project.sources:
        names = joined.get(id(source))
        what = ", ".join(names) if names else "its rows"
        yield source.path, DATA, f"reads {what} from {strip_login(source.path)}"
    if function := project.features.function:
        yield function.file, FUNCTION, f"computes features with {function.name}"
    for _, code in find_own_code(project):
        yield from ((path, FUNCTION, f"runs {code.function}") for path in code.files)


def _normalize(address: str) -> str:
    address = address.removeprefix("sqlite:///").removeprefix("file://")
    if "://" in address:
        return strip_login(address).partition("?")[0].rstrip("/")
    return os.path.realpath(address)


def _overlaps(source: str, changed: str) -> bool:
    """Return whether `changed` is the source, an ancestor, or a file in its folder or pattern."""
    if f"{_normalize(source)}/".startswith(f"{_normalize(changed)}/"):
        return True
    files = (_resolve_folder(changed), _normalize(changed))
    sources = (_resolve_folder(source), _normalize(source))
    return any(would_read(one, file) for one in sources for file in files)


def _resolve_folder(address: str) -> str:
    """Normalize all but the last name. A symlink keeps its own name, as when a folder is read."""
    folder, name = os.path.split(address)
    return f"{_normalize(folder).rstrip('/')}/{name}"


def _find_code_users(found: ProjectFile, uses: Collection[str]) -> Iterator[str]:
    """Yield the steps that get one of the functions that `_list_inputs` describes as `uses`."""
    function = found.project.features.function
    if function and f"computes features with {function.name}" in uses:
        edited = build_graph(_drop_function(found.project), found.cluster)
        yield from compare_graphs(found.graph, edited)
    for _, code in find_own_code(found.project):
        if f"runs {code.function}" in uses:
            yield from (n for n, task in found.graph.items() if code.digest in str(task.parameters))


def _drop_function(project: Project) -> Project:
    features = project.features.model_copy(update={"function": None})
    return project.model_copy(update={"features": features})


def _list_digests(project: Project) -> list[str]:
    return [code.digest for _, code in find_own_code(project)]


def _trace_any_edit(found: ProjectFile) -> Use:
    return Use(
        role=PROJECT,
        why=Text("any step may change; pass an edited copy with {--to} to see which do"),
        triggers=(Trigger.NEW_PARAMETERS,),
        steps=spread_change(found.graph, dict.fromkeys(found.graph, "depends on the edit")),
    )


def _compare_draft(found: ProjectFile, draft: Project) -> Use:
    old, graph = found.project, build_graph(draft, found.cluster)
    before, after = as_parameter(old), as_parameter(draft)
    keys = [key for key in before | after if before.get(key) != after.get(key)]
    differs = {
        Trigger.NEW_DATA: [s.location for s in old.sources] != [s.location for s in draft.sources],
        Trigger.NEW_CODE: old.features.function != draft.features.function
        or _list_digests(old) != _list_digests(draft),
        Trigger.NEW_PARAMETERS: _drop_function(old) != _drop_function(draft),
    }
    gone = (StepImpact(name=n, effect=Effect.REMOVED) for n in found.graph if n not in graph)
    return Use(
        role=PROJECT,
        why=f"the copy differs in {', '.join(keys) or 'no value'}",
        triggers=tuple(trigger for trigger, fires in differs.items() if fires),
        steps=[*spread_change(graph, compare_graphs(found.graph, graph)), *gone],
    )
