"""Traces a changed column through joins and renames to its uses."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace

from sluice_components.ingest.open_source import column_names
from sluice_components.project.comparison import parse_comparison
from sluice_components.project.config import Project
from sluice_components.project.quality import Quality
from sluice_core.api.retraining import Trigger
from sluice_features.definition import ViewSpec

from sluice.services.impact.change import Use
from sluice.services.impact.graph import find_readers, spread_change
from sluice.services.impact.inventory import Inventory, ProjectFile
from sluice.services.impact.models import Model
from sluice.services.monitor.objects import suggest_names

ROLES = ("target", "feature", "join key", "split", "dropped", "evaluation", "rule only", "unused")
"""Roles in order of precedence. A column with several uses gets the first."""
TARGET, FEATURE, KEY, SPLIT, DROPPED, EVALUATION, RULE, UNUSED = ROLES


@dataclass(frozen=True, kw_only=True)
class ColumnChange:
    """A change to a column, identified by its name in a source or in the schema."""

    name: str
    inventory: Inventory
    seen: set[str] = field(default_factory=set)
    """All column names encountered, for suggestions."""

    def trace_project(self, found: ProjectFile) -> Use | None:
        """See `Change`."""
        use = self._find_use(found.project) or self._search_headers(found)
        if use is None:
            return None
        readers = [] if use.role == UNUSED else find_readers(found.graph)
        steps = spread_change(found.graph, dict.fromkeys(readers, "reads it"), "whole sources")
        return replace(use, steps=steps, triggers=(Trigger.NEW_DATA,))

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """See `Change`."""
        return self._find_use(project, model.dropped)

    def explain_absence(self) -> str:
        """See `Change`."""
        return (
            f"no inspected project or model has this column; {suggest_names(self.name, self.seen)}"
        )

    def _find_names(self, project: Project) -> dict[str, str]:
        """Map each schema column that depends on this column to a prefix for its description."""
        names = {self.name: ""}
        for join in project.joins:
            self.seen.update(join.columns)
            for old, new in zip(join.columns, join.names, strict=True):
                if self.name in {old, new}:
                    renamed = "" if old == new else f" as {new}"
                    names[new] = f"{old} of {join.source.title}{renamed}: "
            self.seen.update(join.keys.values())
            names |= {
                key: f"{other} of {join.source.title}, matched with {key}: "
                for key, other in join.keys.items()
                if self.name == other != key
            }
        for view, spec in zip(project.views, project.view_specs, strict=True):
            self.seen.update(spec.types)
            for feature in _list_readers(spec, self.name):
                names.setdefault(feature, f"{feature} of the view {view.name}: ")
        return names

    def _find_use(self, project: Project, dropped: Collection[str] = ()) -> Use | None:
        names = self._find_names(project)
        uses = sorted(_list_uses(project, dropped), key=lambda use: ROLES.index(use[1]))
        self.seen.update(column for column, _, _ in uses)
        uses = [use for use in uses if use[0] in names]
        if not uses:
            return None
        texts = (
            names[name] + ", ".join(why for column, _, why in uses if column == name)
            for name in dict.fromkeys(column for column, _, _ in uses)
        )
        return Use(role=uses[0][1], why="; ".join(texts))

    def _search_headers(self, found: ProjectFile) -> Use | None:
        """Search the headers of local files only. A query or API would fetch all rows."""
        for source in found.project.sources:
            subject = f"unused columns of {source.title}"
            if source.query or not source.is_local:
                self.inventory.gaps.append(f"{subject}: headers are read only from local files")
                continue
            with self.inventory.record_gap(subject):
                self.seen.update(header := column_names(found.file.parent, source))
                if self.name in header:
                    return Use(role=UNUSED, why=f"in {source.title}, but not in the schema")
        return None


def _list_readers(spec: ViewSpec, column: str) -> list[str]:
    """Return the features of a view whose values depend on a column of its source."""
    selectors = {key.column for key in spec.keys} | {one.column for one in spec.where}
    if column in {spec.time, spec.known_at, spec.id, spec.sequence, *selectors}:
        return list(spec.features)
    return [one.name for one in spec.latest if one.column == column] + [
        one.name
        for one in spec.aggregates
        if column in {one.column, *(condition.column for condition in one.where)}
    ]


def _list_uses(project: Project, dropped: Collection[str]) -> list[tuple[str, str, str]]:
    """Return the column, role and description of each use."""
    named = (*_list_learned(project, dropped), *_list_rules(project))
    uses = [(name, role, why) for names, role, why in named for name in dict.fromkeys(names)]
    rest = {name: (UNUSED, "not in the schema") for join in project.joins for name in join.names}
    rest |= {
        c.name: (RULE, "rows that violate its schema are quarantined") for c in project.columns
    }
    used = {name for name, _, _ in uses}
    return uses + [(name, *use) for name, use in rest.items() if name not in used]


def _list_learned(
    project: Project, dropped: Collection[str]
) -> Iterator[tuple[Collection[str], str, str]]:
    target, features = project.target, project.features.without(dropped)
    made = "" if target.name == target.column else f" {target.name}, derived from {target.column}"
    yield (target.column, target.name), TARGET, f"the target{made}"
    for use, names in features.by_use.items():
        yield names, FEATURE, f"in features.{use}"
    if features.function:
        yield features.names, FEATURE, f"passed to {features.function.name}"
    yield dropped, DROPPED, "dropped by features.select, so requests do not need it"
    for join in project.joins:
        yield join.on, KEY, f"looks up {', '.join(join.names)} in {join.source.title}"
    for view in project.views:
        yield view.keys, KEY, f"looks up {', '.join(view.names)} in the view {view.name}"
    yield [project.time] if project.time else [], SPLIT, "the time column"
    yield project.owner, SPLIT, "in split.by"
    yield project.slices, EVALUATION, "in slices"
    yield project.protected, EVALUATION, "in protected"


def _list_rules(project: Project) -> Iterator[tuple[Collection[str], str, str]]:
    quality = project.quality or Quality()
    yield project.entity, RULE, "in entity"
    yield [name for key in quality.unique for name in key], RULE, "in quality.unique"
    for key in ("mean", "std", "shares"):
        yield getattr(quality, key), RULE, f"in quality.{key}"
    for text in quality.compare:
        rule = parse_comparison(text, {column.name: column.type for column in project.columns})
        names = [rule.column, rule.other] if rule.value is None else [rule.column]
        yield names, RULE, f"in the rule {text}"
