"""Fills the online store with the views of a project and its models, once or continuously."""

import json
import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from sluice_base.text import Text
from sluice_components.materialize.fill_warnings import describe_skipped, list_copy_warnings
from sluice_components.materialize.relocation import relocate
from sluice_components.materialize.stage import (
    FillResult,
    fill_views,
    open_topic_job,
    require_success,
)
from sluice_components.materialize.views import OnlineView, drop_repeats
from sluice_core.governance.assessment import needs_approvals
from sluice_core.governance.settings import read_serving_spec
from sluice_features.errors import FeatureError
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.writer import check_source, read_clock
from sluice_kube.resources import Object, name_of, status_of
from sluice_ledger.audit import AuditKind, derive_event_id
from sluice_operator.local_mode.home import Home

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.audit_log.events import record_event
from sluice.services.features.arguments import parse_length, parse_moment
from sluice.services.features.erased_subjects import read_target_erasures
from sluice.services.features.inventory import (
    Inventory,
    ModelReader,
    Scope,
    list_readers,
    open_scope_registry,
    take_inventory,
)
from sluice.services.features.results import FeatureView, describe_view
from sluice.services.features.store_access import open_target_store
from sluice.services.installation.home import report_new_home
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_error
from sluice.services.messages.notices import warn
from sluice.services.monitor.objects import suggest_names

INVENTORY_SECONDS: Final = 10.0
"""The time between two searches for new and changed views."""
RETRY_SECONDS: Final = 1.0
REPEAT_SECONDS: Final = 60.0
"""A lasting problem is reported at this interval."""
_News = FillResult | str | BaseException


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
        if views := _select_views(found, request.names):
            _prepare_store(scope, store)
        views = [replace(view, allow_shrink=request.allow_shrink) for view in views]
        for view in drop_repeats(views):
            result = _fill_and_record(scope, store, view, request, at)
            results.append(result if at is None else _require_replay(result))
            if result.status:
                yield _report_fill(result, found)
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
        change = _review_fill(scope, store, view, replace_source=request.replace_source)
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
    seconds = _parse_interval(request, every)
    while True:
        began = time.monotonic()
        yield from _fill_or_warn(scope, request)
        request = replace(request, replace_source=False, allow_shrink=False, rebuild=False)
        sleep(max(began + seconds - time.monotonic(), 0))


def _parse_interval(request: FillRequest, every: timedelta | str) -> float:
    """Return the seconds between two fills, or raise `InvalidInputError`."""
    seconds = parse_length(every) / 1e6
    if request.at is not None or seconds <= 0:
        raise InvalidInputError(
            Text("--every needs a duration of at least 1s, and cannot be combined with {--at}"),
            code="ConflictingArguments",
        )
    return seconds


def _fill_or_warn(scope: Scope, request: FillRequest) -> Iterator[FeatureView]:
    """Like `fill_features`, but a failure causes a warning."""
    try:
        yield from fill_features(scope, request)
    except KNOWN_ERRORS as error:
        warn(format_error(error))


def _select_views(found: Inventory, names: Sequence[str]) -> list[OnlineView]:
    """Return the views with these names, or all views. An unknown name is an error."""
    known = {view.spec.name for view in found.views}
    for name in names:
        if name not in known and not any(gap.is_required for gap in found.gaps):
            raise NotFoundError(
                f"there is no view {name!r}", hint=suggest_names(name, known), code="ViewNotFound"
            )
    return [view for view in found.views if not names or view.spec.name in names]


def _prepare_store(scope: Scope, store: OnlineStore) -> None:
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


def _report_fill(result: FillResult, found: Inventory) -> FeatureView:
    """Issue the warnings of a successful fill, and describe its copy."""
    for warning in result.warnings:
        warn(warning)
    view = describe_view(result.view.spec, result.status, read_clock())
    return replace(view, used_by=tuple(found.users.get(view.digest, ())), warnings=result.warnings)


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceChange:
    """A fill that the audit log must show."""

    view: OnlineView
    before: ViewStatus
    deployments: tuple[str, ...]

    def record(self, target: Target) -> None:
        """Add an entry for each deployment that reads the view."""
        old, new, spec = self.before.source, self.view.address, self.view.spec
        data = {"view": spec.name, "definition": spec.digest, "previous": old, "source": new}
        data["check"] = "skipped" if self.view.allow_shrink else "passed"
        for name in self.deployments:
            event_id = derive_event_id(name, spec.digest, self.before.started_at, new)
            record_event(target, AuditKind.FEATURES, event_id, data=data, deployment=name)


def _review_fill(
    scope: Scope, store: OnlineStore, view: OnlineView, *, replace_source: bool
) -> SourceChange | None:
    """Return what to record after the fill, or None for an ordinary one.

    A view's digest covers its source as the project states it, so only the location can differ.

    Raises:
        FeatureError: The source has changed without confirmation, or without a required approval.
    """
    if (before := store.status(view.spec)) is None:
        return None
    moved = relocate(store, view, before)
    view = view.locate(moved.base)
    is_replaced = view.address not in {before.source, moved.source}
    if is_replaced and not replace_source:
        check_source(moved, view.address)
    if view.address == before.source and not view.allow_shrink:
        return None
    users = list(list_readers(scope, view.spec.digest))
    for body in users if is_replaced else ():
        _require_approval(body, view, moved.source)
    return SourceChange(view=view, before=before, deployments=tuple(map(name_of, users)))


def _require_approval(body: Object, view: OnlineView, current: str) -> None:
    governance = status_of(body).get("governance") or {}
    names = (one["name"] for one in governance.get("requirements", ()))
    if not needs_approvals(names):
        return
    entries = [{"view": view.spec.name, "source": one} for one in (current, view.address)]
    if entries[1] not in read_serving_spec(body).get("governance", {}).get("featureSources", ()):
        raise FeatureError(
            f"view {view.spec.name} was not filled, because {name_of(body)} is not approved for the"
            f" source {view.address}",
            hint="add the following to its spec.governance, obtain the approvals, and fill again."
            " The first entry lets you return to the current source:"
            f" featureSources: {json.dumps(entries, ensure_ascii=False)}",
            code="FeatureSourceUnapproved",
        )


def follow_features(
    scope: Scope, request: FillRequest, every: timedelta | str | None = None
) -> Iterator[FeatureView]:
    """Follow the topics until the iterator is closed, and yield each view once it is up to date.

    Args:
        scope: Where to look for views. New and changed ones are picked up.
        request: The views to follow.
        every: The interval at which all views are also filled.

    Raises:
        InvalidInputError: The request has a fixed time.
    """
    if request.at is not None or request.rebuild or request.allow_shrink:
        raise InvalidInputError(
            "--follow cannot be combined with --at, --rebuild or --allow-shrink",
            code="ConflictingArguments",
        )
    seconds = None if every is None else _parse_interval(request, every)
    with ExitStack() as stack:
        registry = stack.enter_context(open_scope_registry(scope))
        store = stack.enter_context(open_target_store(scope.target, scope.store))
        followers, reader = _Followers(scope, store), ModelReader(scope, registry)
        stack.callback(followers.stop)
        found = take_inventory(scope, registry, request.models, reader)
        _select_views(found, request.names)  # an unknown name is an error only at the start
        next_fill, notices = 0.0, set[str]()
        while True:
            if seconds and time.monotonic() >= next_fill:
                next_fill = time.monotonic() + seconds
                yield from _fill_or_warn(scope, request)
            named = (
                one for one in found.views if one.spec.name in (request.names or [one.spec.name])
            )
            views = [one for one in drop_repeats(named) if one.is_live]
            for notice in sorted((latest := _list_notices(found, views)) - notices):
                warn(notice)
            followers.update(views, request, is_complete=not any(g.is_required for g in found.gaps))
            notices, request = latest, replace(request, replace_source=False)
            yield from followers.report(found, min(INVENTORY_SECONDS, seconds or INVENTORY_SECONDS))
            with (found := Inventory()).record_gap("models"):
                found = take_inventory(scope, registry, request.models, reader)


def _list_notices(found: Inventory, views: list[OnlineView]) -> set[str]:
    idle = "no view has a topic as its source and a `time`; waiting for one to be added or deployed"
    return {gap.message for gap in found.gaps} | (set() if views else {idle})


@dataclass(frozen=True, slots=True)
class _Follower:
    view: OnlineView
    stop: threading.Event
    thread: threading.Thread


class _Followers:
    """The threads report through a queue, because notices belong to the caller's thread."""

    def __init__(self, scope: Scope, store: OnlineStore) -> None:
        self._scope, self._store = scope, store
        self._running = dict[str, _Follower]()
        self._news = queue.SimpleQueue[_News]()

    def update(self, views: list[OnlineView], request: FillRequest, *, is_complete: bool) -> None:
        """Start and stop threads. No view is dropped while the views in use are not all known."""
        wanted = {view.spec.digest: view for view in views}
        for digest, follower in list(self._running.items()):
            if is_complete and wanted.get(digest) != follower.view:
                self._running.pop(digest).stop.set()
        for digest in wanted.keys() - self._running.keys():
            _prepare_store(self._scope, self._store)
            arguments = wanted[digest], threading.Event(), request.replace_source
            thread = threading.Thread(target=self._run, args=arguments, name="follow", daemon=True)
            self._running[digest] = _Follower(*arguments[:2], thread)
            thread.start()

    def report(self, found: Inventory, seconds: float) -> Iterator[FeatureView]:
        """Pass on what the threads report during this time."""
        end = time.monotonic() + seconds
        while True:
            try:
                news = self._news.get(timeout=max(end - time.monotonic(), 0))
            except queue.Empty:
                return
            if isinstance(news, BaseException):
                raise news
            if isinstance(news, str):
                warn(news)
                continue
            yield _report_fill(news, found)

    def stop(self) -> None:
        """Stop all threads, and wait for them."""
        for follower in self._running.values():
            follower.stop.set()
        for follower in self._running.values():
            follower.thread.join()

    def _run(self, view: OnlineView, stop: threading.Event, replace_source: bool) -> None:
        problem, repeat_at = "", 0.0
        erasures = partial(read_target_erasures, self._scope.target)
        while not stop.is_set():
            try:
                change = _review_fill(self._scope, self._store, view, replace_source=replace_source)
                with open_topic_job(
                    self._store, view, replace_source, stop, self._news.put, read_erasures=erasures
                ) as job:
                    self._watch(view, job.follow(), change)
            except InterruptedError:
                return
            except KNOWN_ERRORS as error:
                code = getattr(error, "code", "")
                if code != problem or time.monotonic() >= repeat_at:
                    self._news.put(format_error(error))
                    problem, repeat_at = code, time.monotonic() + REPEAT_SECONDS
                stop.wait(RETRY_SECONDS)
            except BaseException as error:  # noqa: BLE001 - the caller's thread raises it
                self._news.put(error)
                return

    def _watch(
        self, view: OnlineView, statuses: Iterator[ViewStatus], change: SourceChange | None
    ) -> None:
        """Report when the copy is up to date, and then further unreadable or future records."""
        began, skipped, repeat_at = read_clock(), None, 0.0
        for status in statuses:
            if change:
                change.record(self._scope.target)
                change = None
            count = status.stream.skipped if status.stream else 0
            if skipped is None and status.as_of >= began:
                self._news.put(FillResult(view=view, status=status))
                skipped, repeat_at = count, time.monotonic() + REPEAT_SECONDS * bool(status.lead)
            elif skipped is not None and time.monotonic() >= repeat_at:
                unreadable = [describe_skipped(status)] if count > skipped else []
                for warning in (*list_copy_warnings(status), *unreadable):
                    self._news.put(warning)
                    skipped, repeat_at = count, time.monotonic() + REPEAT_SECONDS
