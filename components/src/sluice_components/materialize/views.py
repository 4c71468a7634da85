"""The views to fill, from a project or from a model package."""

import os
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from sluice_features.definition import Key, ViewSpec, parse_spec
from sluice_features.online import ViewStatus
from sluice_package.package import ModelPackage

from sluice_components.ingest.source_file import join_address
from sluice_components.personal import find_personal
from sluice_components.project.config import Project
from sluice_components.project.engine import DuckDbSettings
from sluice_components.project.source import Source
from sluice_components.project.spark import SparkSettings
from sluice_components.project.views import to_microseconds


@dataclass(frozen=True, slots=True, kw_only=True)
class OnlineView:
    """A view, and where its events are."""

    spec: ViewSpec
    source: Source
    base: str = ""
    """Where a relative path starts. If it is empty, a fill uses the base of the previous fill."""
    fallback_base: str = "."
    """The base for a first fill without `base`."""
    owner: str | None = None
    max_lag: int | None = None
    is_personal: bool = False
    """Whether error messages must not quote cells."""
    duckdb: DuckDbSettings | None = None
    spark: SparkSettings | None = None
    """The cluster that reads a followed topic."""
    key_aliases: tuple[Key, ...] = ()
    """The keys as the other users of this definition name them."""
    allow_shrink: bool = False
    """Whether the user has confirmed that a much smaller source may replace the copy."""

    def locate(self, previous_base: str = "") -> "OnlineView":
        """Return the view with an absolute `base`."""
        base = self.base or previous_base or self.fallback_base
        return replace(self, base=base if "://" in base else str(Path(base).resolve()))

    @property
    def is_live(self) -> bool:
        """Whether the events come from a topic without a fixed end, which a job can follow."""
        return is_open_topic(self.source) and self.spec.time is not None

    def skip_bad_records(self) -> "OnlineView":
        """Return the view of a topic as a job reads it, which one record must never stop."""
        return replace(self, source=self.source.model_copy(update={"bad_records": "skip"}))

    def build_request(self, previous: ViewStatus | None, now: int) -> ViewStatus:
        """Return the status with which a fill starts."""
        return ViewStatus(
            spec=self.spec,
            source=self.address,
            base=self.base,
            owner=self.owner or (previous.owner if previous else None),
            max_lag=self.max_lag,
            as_of=now,
            started_at=now,
        ).add_aliases(self.key_aliases)

    @property
    def address(self) -> str:
        """The resolved location of the source, without credentials."""
        path = join_address(self.base, self.source.path)
        path = path if "://" in path else os.path.normpath(path)
        return self.source.model_copy(update={"path": path}).title


def is_open_topic(source: Source) -> bool:
    """Return whether a source is a topic whose future records belong to it."""
    return source.is_topic and (source.until, source.offsets, source.version) == (None,) * 3


def list_project_views(project: Project, base: Path | str) -> list[OnlineView]:
    """Return the views of a project whose relative paths start at `base`."""
    return [
        OnlineView(
            spec=spec,
            source=view.source,
            base=str(base),
            owner=view.owner,
            max_lag=to_microseconds(view.max_lag),
            is_personal=not find_personal(project.columns).isdisjoint([*view.keys, *view.names]),
            duckdb=project.engine.duckdb if project.engine else None,
            spark=project.engine.spark if project.engine else None,
        )
        for view, spec in zip(project.views, project.view_specs, strict=True)
    ]


def list_package_views(
    package: ModelPackage, base: Path | str = "", fallback_base: Path | str = "."
) -> list[OnlineView]:
    """Return the views exactly as a model was trained with them.

    Raises:
        FeatureError: This version of Sluice does not support one of the definitions.
    """
    if package.views is None:
        return []
    personal = find_personal([*package.views.keys, *package.contract.input.columns])
    return [
        OnlineView(
            spec=parse_spec(view.spec, view.digest),
            source=Source.model_validate(view.source),
            base=str(base),
            fallback_base=str(fallback_base),
            max_lag=view.max_lag,
            is_personal=bool(personal),
        )
        for view in package.views.views
    ]


def drop_repeats(views: Iterable[OnlineView]) -> list[OnlineView]:
    """Keep the first view of each digest, with all key names and the strictest settings."""
    found: dict[str, OnlineView] = {}
    for view in views:
        first = found.setdefault(view.spec.digest, view)
        found[view.spec.digest] = replace(
            first,
            owner=first.owner or view.owner,
            max_lag=min(filter(None, (first.max_lag, view.max_lag)), default=None),
            is_personal=first.is_personal or view.is_personal,
            key_aliases=(*first.key_aliases, *view.spec.keys, *view.key_aliases),
        )
    return list(found.values())
