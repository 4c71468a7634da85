"""Feature views and the online store."""

from collections.abc import Generator, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public, translate_errors
from sluice._options import to_location, to_names
from sluice.services import defaults

if TYPE_CHECKING:
    from sluice.services.features.inventory import Scope
    from sluice.services.features.results import FeatureValues, FeatureView

_ARGUMENTS = {"--store": "store", "--base": "base", "--at": "at"}


class Features(ClientBase):
    """The methods of `Client` for feature views.

    In each, `store` is the URL of the online store. It defaults to `SLUICE_FEATURE_STORE`, or else
    to the installation's. `project` defaults to sluice.yaml in the working directory, if it exists.
    """

    @public
    def features(self, *, project: PathLike | None = None, store: str = "") -> "list[FeatureView]":
        """Return the feature views with their owner, their freshness and the models that use them.

        The list has one entry for each definition in the project, the registry or the online store.
        """
        from sluice.services.features.catalog import list_features

        return list_features(self._build_scope(project, store))

    @public
    def fill_features(
        self,
        views: Sequence[str] = (),
        *,
        project: PathLike | None = None,
        models: Sequence[object] = (),
        at: datetime | str | None = None,
        base: PathLike | None = None,
        replace_source: bool = False,
        allow_shrink: bool = False,
        rebuild: bool = False,
        store: str = "",
    ) -> "list[FeatureView]":
        """Fill the online store with the views of the project and of all deployed models.

        If a view fails, the others are still filled before the error is raised.

        Args:
            views: Fill only the views with these names.
            project: The project file.
            models: Fill the views of these models instead: URIs, package folders or `run.model`.
            at: Use only the events that were known at this time. The default is now.
            base: Where relative source paths start.
            replace_source: Whether to replace a copy that was filled from another location.
            allow_shrink: Whether to replace a copy although its source has shrunk sharply.
            rebuild: Whether to read each topic from its start, instead of only its new records.
            store: The URL of the online store.
        """
        from sluice.services.features.filling import FillRequest, fill_features

        request = FillRequest(
            names=to_names(views),
            models=_to_uris(models),
            at=at,
            replace_source=replace_source,
            allow_shrink=allow_shrink,
            rebuild=rebuild,
        )
        scope = self._build_scope(project, store, "" if base is None else to_location(base, "base"))
        with translate_errors(_ARGUMENTS):
            return list(fill_features(scope, request))

    @public
    def follow_features(
        self,
        views: Sequence[str] = (),
        *,
        project: PathLike | None = None,
        models: Sequence[object] = (),
        store: str = "",
    ) -> "Generator[FeatureView]":
        """Keep the views whose source is a topic fresh, and yield each once it is up to date.

        The iteration never ends. It follows the topics from its first step until it is closed.

        Args:
            views: Follow only the views with these names.
            project: The project file.
            models: Follow the views of these models instead.
            store: The URL of the online store.
        """
        from sluice.services.features.filling import FillRequest, follow_features

        request = FillRequest(names=to_names(views), models=_to_uris(models))
        scope = self._build_scope(project, store)

        def follow() -> "Generator[FeatureView]":
            with translate_errors(_ARGUMENTS):
                yield from follow_features(scope, request)

        return follow()

    @public
    def get_features(
        self,
        key: Mapping[str, Any],
        *,
        view: str = "",
        at: datetime | str | None = None,
        store: str = "",
    ) -> "list[FeatureValues]":
        """Return the features of one entity, as a model server would read them.

        Args:
            key: The value of each key column, such as `{"customer": 42}`.
            view: Read only the view with this name.
            at: The time of the request. The default is now.
            store: The URL of the online store.
        """
        from sluice.services.features.entities import get_features

        return get_features(self._target, store, key, view, at)

    @public
    def forget_features(
        self, name: str, value: Any, *, undo: bool = False, store: str = ""
    ) -> dict[str, int]:
        """Erase an entity from the online store, and exclude it from later fills.

        Args:
            name: The name of the key column, such as `customer`.
            value: The entity's value in that column.
            undo: Let the next fill store the entity again, instead of erasing it.
            store: The URL of the online store.

        Returns:
            The number of deleted keys in each view.
        """
        from sluice.services.features.entities import allow_entity, forget_entity

        return (allow_entity if undo else forget_entity)(self._target, store, name, value) or {}

    @public
    def prune_features(
        self,
        *,
        unused_for: timedelta | str = defaults.PRUNE_UNUSED_FOR,
        dry_run: bool = False,
        project: PathLike | None = None,
        store: str = "",
    ) -> "list[FeatureView]":
        """Delete and return the stored views that neither the project nor a deployment needs.

        Args:
            unused_for: Keep the views that were filled within this time.
            dry_run: Return the views without deleting them.
            project: The project file.
            store: The URL of the online store.
        """
        from sluice.services.features.catalog import prune_features

        return prune_features(self._build_scope(project, store), unused_for, dry_run=dry_run)

    @public
    def export_features(
        self,
        folder: PathLike = defaults.FEAST_FOLDER,
        *,
        project: PathLike | None = None,
        store: str = "",
    ) -> dict[str, Path]:
        """Export the project's views to a Feast repository, and return each view's Parquet file.

        Erased subjects and forgotten entities are left out.

        Args:
            folder: A new or existing Feast repository.
            project: The project file.
            store: The URL of the online store.
        """
        from sluice.services.features.export import export_features

        return export_features(self._build_scope(project, store), make_absolute(folder))

    def _build_scope(self, project: PathLike | None, store: str, base: str = "") -> "Scope":
        from sluice.services.features.inventory import Scope

        return Scope(
            target=self._target,
            project=to_path(project),
            workspace=self._workspace,
            store=store,
            base=base,
        )


def _to_uris(models: Sequence[object]) -> list[str]:
    chosen = models if isinstance(models, list | tuple) else [models]
    return [to_location(getattr(model, "uri", model), "models") for model in chosen]
