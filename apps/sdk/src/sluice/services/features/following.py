"""Keeps the views whose source is a topic fresh, with one thread for each."""

import queue
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import Final

from sluice_components.materialize.fill_warnings import describe_skipped, list_copy_warnings
from sluice_components.materialize.stage import FillResult, open_topic_job
from sluice_components.materialize.views import OnlineView, drop_repeats
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.writer import read_clock

from sluice.errors import InvalidInputError
from sluice.services.features.erased_subjects import read_target_erasures
from sluice.services.features.filling import (
    FillRequest,
    fill_or_warn,
    parse_interval,
    prepare_store,
    report_fill,
    select_views,
)
from sluice.services.features.inventory import (
    Inventory,
    ModelReader,
    Scope,
    open_scope_registry,
    take_inventory,
)
from sluice.services.features.results import FeatureView
from sluice.services.features.source_changes import SourceChange, review_fill
from sluice.services.features.store_access import open_target_store
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_error
from sluice.services.messages.notices import warn

INVENTORY_SECONDS: Final = 10.0
"""The time between two searches for new and changed views."""
RETRY_SECONDS: Final = 1.0
REPEAT_SECONDS: Final = 60.0
"""A lasting problem is reported at this interval."""
_News = FillResult | str | BaseException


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
    seconds = None if every is None else parse_interval(request, every)
    with ExitStack() as stack:
        registry = stack.enter_context(open_scope_registry(scope))
        store = stack.enter_context(open_target_store(scope.target, scope.store))
        followers, reader = _Followers(scope, store), ModelReader(scope, registry)
        stack.callback(followers.stop)
        found = take_inventory(scope, registry, request.models, reader)
        select_views(found, request.names)  # an unknown name is an error only at the start
        next_fill, notices = 0.0, set[str]()
        while True:
            if seconds and time.monotonic() >= next_fill:
                next_fill = time.monotonic() + seconds
                yield from fill_or_warn(scope, request)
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
            prepare_store(self._scope, self._store)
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
            yield report_fill(news, found)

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
                change = review_fill(self._scope, self._store, view, replace_source=replace_source)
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
