"""Fills the online store with the views of the project and of the deployed models."""

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from sluice_base.text import Text
from sluice_components.materialize.stage import FillResult, fill_views, require_success
from sluice_components.materialize.views import OnlineView, drop_repeats
from sluice_features.errors import FeatureError
from sluice_features.online import OnlineStore
from sluice_features.online.writer import read_clock
from sluice_operator.local_mode.home import Home

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.features.arguments import parse_length, parse_moment
from sluice.services.features.erased_subjects import read_target_erasures
from sluice.services.features.inventory import (
    Inventory,
    Scope,
    open_scope_registry,
    take_inventory,
)
from sluice.services.features.results import FeatureView, describe_view
from sluice.services.features.source_changes import review_fill
from sluice.services.features.store_access import open_target_store
from sluice.services.installation.home import report_new_home
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_error
from sluice.services.messages.notices import warn
from sluice.services.monitor.objects import suggest_names


@dataclass(frozen=True, slots=True, kw_only=True)
class FillRequest:
    """The views to fill. `sluice features fill --help` describes each field."""

    names: Sequence[str] = ()
    models: Sequence[str] = ()
    at: datetime | str | None = None
    replace_source: bool = False
    allow_shrink: bool = False
    rebuild: bool = False


def fill_features(scope: Scope, request: FillRequest) -> Iterator[FeatureView]:
    """Fill the views one by one, and yield each new copy. Errors are raised after the last view.

    Raises:
        ComponentError: A source cannot be read.
        FeatureError: The store failed, or the project or a running model cannot be read.
    """
    at, results = parse_moment(request.at), []
    with (
        open_scope_registry(scope) as registry,
        open_target_store(scope.target, scope.store) as store,
    ):
        found = take_inventory(scope, registry, request.models)
        for gap in found.gaps:
            if not gap.is_required:
                warn(gap.message)
        if views := select_views(found, request.names):
            prepare_store(scope, store)
        views = [replace(view, allow_shrink=request.allow_shrink) for view in views]
        for view in drop_repeats(views):
            result = _fill_and_record(scope, store, view, request, at)
            results.append(result if at is None else _require_replay(result))
            if result.status:
                yield report_fill(result, found)
            elif not results[-1].error:
                warn(f"view {result.view.spec.name}: the store has a more recent copy, which stays")
    unknown = (FeatureError(gap.message, code=gap.code) for gap in found.gaps if gap.is_required)
    require_success(results, list(unknown))
    if not views:
        warn("neither the project nor a deployed model has feature views, so nothing was filled")


def _fill_and_record(
    scope: Scope, store: OnlineStore, view: OnlineView, request: FillRequest, at: int | None
) -> FillResult:
    try:
        change = review_fill(scope, store, view, replace_source=request.replace_source)
    except FeatureError as error:
        return FillResult(view=view, error=error)
    options = {"replace_source": request.replace_source, "rebuild": request.rebuild}
    erasures = partial(read_target_erasures, scope.target)
    (result,) = fill_views(store, [view], at, read_erasures=erasures, **options)
    if change and result.status:
        change.record(scope.target)
    return result


def fill_repeatedly(
    scope: Scope,
    request: FillRequest,
    every: timedelta | str,
    sleep: Callable[[float], None] = time.sleep,
) -> Iterator[FeatureView]:
    """Start a fill at every interval, forever. A failed fill causes a warning.

    Raises:
        InvalidInputError: The interval is invalid, or the request has a fixed time.
    """
    seconds = parse_interval(request, every)
    while True:
        began = time.monotonic()
        yield from fill_or_warn(scope, request)
        request = replace(request, replace_source=False, allow_shrink=False, rebuild=False)
        sleep(max(began + seconds - time.monotonic(), 0))


def parse_interval(request: FillRequest, every: timedelta | str) -> float:
    """Return the seconds between two fills, or raise `InvalidInputError`."""
    seconds = parse_length(every) / 1e6
    if request.at is not None or seconds <= 0:
        raise InvalidInputError(
            Text("--every needs a duration of at least 1s, and cannot be combined with {--at}"),
            code="ConflictingArguments",
        )
    return seconds


def fill_or_warn(scope: Scope, request: FillRequest) -> Iterator[FeatureView]:
    """Like `fill_features`, but a failure causes a warning."""
    try:
        yield from fill_features(scope, request)
    except KNOWN_ERRORS as error:
        warn(format_error(error))


def select_views(found: Inventory, names: Sequence[str]) -> list[OnlineView]:
    """Return the views with these names, or all views. An unknown name is an error."""
    known = {view.spec.name for view in found.views}
    for name in names:
        if name not in known and not any(gap.is_required for gap in found.gaps):
            raise NotFoundError(
                f"there is no view {name!r}", hint=suggest_names(name, known), code="ViewNotFound"
            )
    return [view for view in found.views if not names or view.spec.name in names]


def prepare_store(scope: Scope, store: OnlineStore) -> None:
    """Create the state directory of a local store, and warn about unsafe settings."""
    if store.address.startswith(f"sqlite:///{scope.target.home.absolute()}/"):
        with report_new_home(scope.target):
            Home(root=scope.target.home).create()
    for risk in store.backend.find_risks():
        warn(risk)


def _require_replay(result: FillResult) -> FillResult:
    if result.status or result.error:
        return result
    message = Text(
        "view {}: the store has a copy from a later time, which an earlier one never replaces;"
        " to replay history, specify a new store with {--store}",
        result.view.spec.name,
    )
    return replace(result, error=FeatureError(message, code="NewerCopyExists"))


def report_fill(result: FillResult, found: Inventory) -> FeatureView:
    """Issue the warnings of a successful fill, and describe its copy."""
    for warning in result.warnings:
        warn(warning)
    view = describe_view(result.view.spec, result.status, read_clock())
    return replace(view, used_by=tuple(found.users.get(view.digest, ())), warnings=result.warnings)
