"""Fills the online store from the sources of views."""

import logging
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from sluice_base.text import get_text
from sluice_features.errors import FeatureError
from sluice_features.online import STORE_VARIABLE, OnlineStore, StoreError, ViewStatus, open_store
from sluice_features.online.fill import fill_store
from sluice_features.online.keys import to_datetime
from sluice_features.online.source_sizes import SourceSizes
from sluice_features.online.writer import check_source, read_clock
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_package.package import ModelPackage

from sluice_components.errors import ComponentError, DataError
from sluice_components.ingest.open_source import open_source, watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.views.errors import add_view_name
from sluice_components.ingest.views.events import load_events
from sluice_components.ingest.views.findings import collect_view_warnings
from sluice_components.materialize.erased_keys import (
    ErasedKeys,
    ReadErasures,
    read_default_erasures,
)
from sluice_components.materialize.fill_warnings import list_fill_warnings
from sluice_components.materialize.relocation import find_origin, relocate
from sluice_components.materialize.views import OnlineView, drop_repeats, list_package_views
from sluice_components.project.engine import DuckDbSettings
from sluice_components.step_failure import report_permanent_failure

if TYPE_CHECKING:
    from sluice_components.materialize.topic_job import TopicJob

logger: Final = logging.getLogger("sluice")
FILL_TIMEOUT_SECONDS: Final = 30.0
"""How long maintenance waits for the store, which is longer than a prediction can."""
SHRINK_VARIABLE: Final = "SLUICE_ALLOW_SHRINK"
"""The names of the views whose source may always shrink, separated by commas."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FillResult:
    """The outcome for one view. Without a status or an error, the store had a more recent copy."""

    view: OnlineView
    status: ViewStatus | None = None
    error: ComponentError | FeatureError | None = None
    findings: tuple[str, ...] = ()
    """The warnings that arose while the source was read."""

    @property
    def warnings(self) -> tuple[str, ...]:
        """What the fill has left out, and the settings that need a change."""
        return (*list_fill_warnings(self.view, self.status), *self.findings) if self.status else ()


def fill_view(
    store: OnlineStore,
    view: OnlineView,
    at: int | None = None,
    *,
    replace_source: bool = False,
    rebuild: bool = False,
    read_erasures: ReadErasures = read_default_erasures,
) -> ViewStatus | None:
    """Replace a view's copy with the events that its source has now.

    Args:
        store: The store.
        view: The view.
        at: Use only the events that were known at this time, in microseconds since 1970.
        replace_source: Whether to accept a copy that was filled from another source.
        rebuild: Whether to read a whole topic, instead of the records that the copy lacks.
        read_erasures: Returns the list of the subjects to leave out.

    Returns:
        The stored status, or None if the store has a more recent copy.

    Raises:
        ComponentError: The source or the erasure list cannot be read, or a cell is invalid.
        FeatureError: The store failed or refused the fill. The previous copy is unchanged.
    """
    if view.is_live and at is None:
        with open_topic_job(
            store, replace(view, spark=None), replace_source, read_erasures=read_erasures
        ) as job:
            return job.fill(rebuild=rebuild)
    now, previous = read_clock(), store.status(view.spec)
    if at is not None and at > now:
        raise StoreError(
            f"The time {to_datetime(at):%Y-%m-%d %H:%M:%S} UTC is in the future. A copy from that "
            "time would look fresh and block later fills. Specify an earlier time.",
            code="FillTimeInFuture",
        )
    moved = previous and relocate(store, view, previous)
    view = _apply_exemption(view).locate(moved.base if moved else "")
    if previous and previous.source != view.address and not replace_source:
        check_source(moved, view.address)
        replace_source = True
    request = view.build_request(previous, now).model_copy(
        update={"as_of": now if at is None else at, "origin": find_origin(store)}
    )
    if previous and not request.supersedes(previous):
        return None
    limits = view.duckdb or DuckDbSettings()
    with closing(DuckDbSession(memory=limits.memory, spill=limits.spill)) as session:
        table, snapshot = _load(session, view)
        request = request.model_copy(update={"snapshot": snapshot})
        erased = ErasedKeys(store, request, read_erasures).select
        sizes = SourceSizes(store, session, table, request, allow_shrink=view.allow_shrink)
        status = fill_store(
            store,
            session,
            table,
            request,
            replace_source=replace_source,
            select_erased=erased,
            check=sizes.check,
        )
    if status:
        sizes.save()
    return status


@contextmanager
def open_topic_job(
    store: OnlineStore,
    view: OnlineView,
    replace_source: bool = False,
    stop: threading.Event | None = None,
    warn: Callable[[str], None] = logger.warning,
    *,
    read_erasures: ReadErasures = read_default_erasures,
) -> Iterator["TopicJob"]:
    """Open the job of a view that `is_live`. Only this imports the Kafka client."""
    from sluice_components.materialize.spark_feed import SparkFeed  # noqa: PLC0415
    from sluice_components.materialize.topic_feed import ConsumerFeed  # noqa: PLC0415
    from sluice_components.materialize.topic_job import TopicJob  # noqa: PLC0415

    view = _apply_exemption(view).locate()
    with (
        closing(SparkFeed(view, view.spark) if view.spark else ConsumerFeed(view)) as feed,
        closing(DuckDbSession()) as session,
    ):
        yield TopicJob(
            store,
            view,
            feed,
            session,
            replace_source=replace_source,
            stop=stop,
            warn=warn,
            read_erasures=read_erasures,
        )


def fill_views(
    store: OnlineStore,
    views: Iterable[OnlineView],
    at: int | None = None,
    *,
    replace_source: bool = False,
    rebuild: bool = False,
    read_erasures: ReadErasures = read_default_erasures,
) -> Iterator[FillResult]:
    """Fill each distinct view. A view that fails does not keep the others from being filled."""
    for view in drop_repeats(views):
        try:
            with collect_view_warnings() as findings:
                status = fill_view(
                    store,
                    view,
                    at,
                    replace_source=replace_source,
                    rebuild=rebuild,
                    read_erasures=read_erasures,
                )
        except (ComponentError, FeatureError) as error:
            yield FillResult(view=view, error=error)
        else:
            yield FillResult(view=view, status=status, findings=tuple(findings))


def require_success(results: Sequence[FillResult], others: Sequence[FeatureError] = ()) -> None:
    """Raise the only error among the results and `others`, or one that lists several.

    Raises:
        ComponentError: A source cannot be read.
        FeatureError: The store failed, or several views did.
    """
    errors = {str(error): error for error in (*(one.error for one in results), *others) if error}
    if len(errors) == 1:
        raise next(iter(errors.values()))
    if errors:
        raise FeatureError(
            "Several views could not be filled:\n" + "\n".join(errors), code="FillFailed"
        )


def fill_and_log(store: OnlineStore, views: Iterable[OnlineView]) -> int:
    """Fill the views, log the warnings, and return the number of keys. See `require_success`."""
    results = list(fill_views(store, views))
    for result in results:
        for warning in result.warnings:
            logger.warning("%s", warning)
    require_success(results)
    return sum(one.status.keys for one in results if one.status)


def materialize_plain(
    models: Sequence[str], base: str, tracking_uri: str, *, allow_shrink: bool = False
) -> int:
    """Fill the store in `SLUICE_FEATURE_STORE` for some models, and return the number of keys."""
    from sluice_components.predict.job import ModelChoice  # noqa: PLC0415 - slow to import
    from sluice_components.predict.model import open_model  # noqa: PLC0415 - slow to import

    with open_store(os.environ.get(STORE_VARIABLE, ""), timeout=FILL_TIMEOUT_SECONDS) as store:
        views = []
        for uri in models:
            with open_model(ModelChoice(uri=uri), tracking_uri) as (_, package):
                views += list_package_views(package, base)
        return fill_and_log(store, (replace(one, allow_shrink=allow_shrink) for one in views))


@report_permanent_failure()
def fill_package_plain(folder: str, base: str) -> int:
    """Fill the store in `SLUICE_FEATURE_STORE`, if it is set, and return the number of keys."""
    views = list_package_views(ModelPackage.open(Path(folder)), fallback_base=base or ".")
    if not (url := os.environ.get(STORE_VARIABLE)):
        logger.warning(
            "The views were not filled, because the Secret in `feature_store_secret` has no key "
            "`url`. The rollout fails unless the online store already has them."
        )
        return 0
    with open_store(url, timeout=FILL_TIMEOUT_SECONDS) as store:
        return fill_and_log(store, views)


def _apply_exemption(view: OnlineView) -> OnlineView:
    names = map(str.strip, os.environ.get(SHRINK_VARIABLE, "").split(","))
    return replace(view, allow_shrink=view.allow_shrink or view.spec.name in names)


def _load(session: DuckDbSession, view: OnlineView) -> tuple[str, str]:
    """Return the table of events, and the snapshot of the source that they came from."""
    try:
        with keep_snapshots(), watch_files(view.base, view.source):
            snapshot = open_source(view.base, view.source).snapshot()
            return load_events(session, view.source, view.spec, view.base), snapshot
    except DataError as error:
        message = error.without_data if view.is_personal else get_text(error)
        raise type(error)(add_view_name(view.spec.name, message, error), code=error.code) from None
