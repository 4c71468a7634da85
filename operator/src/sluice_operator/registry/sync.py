"""Decouples reconcile passes from the registry. Two background threads make all requests.

Reports are retried until the registry accepts them.
"""

import logging
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

from sluice_core.api.scalars import DIGEST
from sluice_core.api.status import RegistryStatus
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.types import Revision

from sluice_operator.registry.alias_poller import AliasPoller, Lookup, Subscription
from sluice_operator.registry.follow import ResolvedSpec, await_tags, follow_alias
from sluice_operator.registry.interface import (
    MAX_FAILURES,
    Key,
    ModelRegistry,
    NotRegisteredError,
    RegistryError,
)
from sluice_operator.registry.mlflow_server import DIGEST_TAG
from sluice_operator.registry.report import (
    CHAMPION,
    ChampionMove,
    Report,
    build_report,
    find_rejection,
    mark_reported,
)
from sluice_operator.registry.uri import parse_alias, parse_version
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.rejections import needs_lookup
from sluice_operator.rollout.status import Status

UPDATED = "RegistryUpdated"
_NO_REGISTRY = Lookup(
    reason="NoRegistry",
    message="the operator has no MLflow server configured; set SLUICE_MLFLOW_URL",
)

_log = logging.getLogger(__name__)


class RegistrySync:
    """Synchronizes one process with its model registry, if it has one."""

    def __init__(self, registry: ModelRegistry | None = None, *, read_only: bool = False) -> None:
        self.notify: Callable[[Key], None] = lambda _: None
        """Called for each deployment that has a new result."""
        self._poller = AliasPoller(registry) if registry else None
        self._writer = ReportWriter(registry) if registry and not read_only else None
        self._known: dict[Key, RegistryStatus] = {}
        self._registered: dict[Key, dict[str, str]] = {}

    def resolve(self, key: Key, spec: Spec, status: Status, known: RegistryStatus) -> ResolvedSpec:
        """Return the spec with its alias resolved, and its version's rejection. Never blocks."""
        alias = parse_alias(spec.model.uri)
        followed = spec.model.uri if alias else ""
        if known.alias != followed:
            known = known.model_copy(update={"alias": followed, "version": None})
        version, wanted = parse_version(spec.model.uri), build_revision(status.deployment, spec)
        if alias:
            subscription = Subscription(
                alias=alias,
                digest=spec.model.digest,
                known=known.version,
                needs_tags=status.stable is None,
            )
            lookup = self._poller.subscribe(key, subscription) if self._poller else _NO_REGISTRY
            resolved = follow_alias(spec, status, known, lookup)
        elif version and self._poller and needs_lookup(status, wanted):
            subscription = Subscription(alias=version, digest=spec.model.digest, known=None)
            lookup = self._poller.subscribe(key, subscription)
            resolved = await_tags(spec, status, known, lookup)
            if lookup and re.fullmatch(DIGEST, digest := lookup.tags.get(DIGEST_TAG, "")):
                self._registered[key] = {wanted.name: digest}
        else:
            lookup, resolved = None, ResolvedSpec(spec=spec, known=known)
            if self._poller:
                self._poller.forget(key)
        self._known[key] = resolved.known
        if lookup is None or (alias and lookup.version != resolved.known.version):
            return resolved
        is_gated = status.stable is not None and spec.strategy.type is not StrategyType.IMMEDIATE
        return replace(resolved, rejection=find_rejection(key, lookup.tags, is_gated=is_gated))

    def report(self, key: Key, spec: Spec, saved: Status, resolved: ResolvedSpec) -> ResolvedSpec:
        """Queue the outcomes of a saved status for writing to the registry. Never blocks."""
        if self._writer is None:
            return replace(resolved, known=mark_reported(resolved.known, saved))
        report = build_report(key[0], spec.model, saved, resolved.known)
        submitted = self._writer.submit(key, report) if report else None
        if submitted is None or submitted.is_written:
            self._writer.forget(key)
            return replace(resolved, known=mark_reported(resolved.known, saved))
        if not submitted.error:
            return resolved
        message = (
            f"Cannot write the rollout outcome to the model registry, will retry: {submitted.error}"
        )
        failed = Condition(type=UPDATED, status=False, reason="WriteFailed", message=message)
        return replace(resolved, conditions=(*resolved.conditions, failed))

    @property
    def writes_back(self) -> bool:
        """Whether outcomes are written to the registry."""
        return self._writer is not None

    def find_source(self, key: Key, revision: Revision) -> str:
        """Return the location of a revision's package, or "" if it needs a registry lookup."""
        known = self._known.get(key) or RegistryStatus()
        if known.version is not None and known.version.uri == revision.uri:
            return known.version.source
        return next((one.source for one in known.pinned if one.name == revision.name), "")

    def get_registered(self, key: Key) -> dict[str, str]:
        """Return `DeploymentTarget.registered`."""
        return self._registered.get(key, {})

    def forget(self, key: Key) -> None:
        """Drop the state of a deployment that was deleted or belongs to another replica."""
        self._known.pop(key, None)
        self._registered.pop(key, None)
        for part in (self._poller, self._writer):
            if part is not None:
                part.forget(key)

    def run_once(self) -> None:
        """Run one round of each background loop in the calling thread."""
        for _, work in self._list_loops(lambda: True):
            work()

    @contextmanager
    def run(self, seconds: float, may_write: Callable[[], bool] = lambda: True) -> Iterator[None]:
        """Poll and retry at this interval during the block. A restart redoes interrupted work."""
        stop, loops = threading.Event(), tuple(self._list_loops(may_write))
        for has_work, work in loops:
            arguments = work, seconds, has_work, stop
            threading.Thread(target=_repeat, args=arguments, name="registry", daemon=True).start()
        try:
            yield
        finally:
            stop.set()
            for has_work, _ in loops:
                has_work.set()

    def _list_loops(
        self, may_write: Callable[[], bool]
    ) -> Iterator[tuple[threading.Event, Callable[..., None]]]:
        if self._writer:
            yield self._writer.has_work, partial(self._writer.write, self.notify, may_write)
        if self._poller:
            yield self._poller.has_work, partial(self._poller.poll, self.notify)


def _repeat(
    work: Callable[..., None], seconds: float, has_work: threading.Event, stop: threading.Event
) -> None:
    """Run new work immediately, and all work at the given interval."""
    due = time.monotonic()
    while not stop.is_set():
        has_work.clear()
        is_due = time.monotonic() >= due
        try:
            work(only_new=not is_due)
        except Exception:  # noqa: BLE001 - the next round may succeed
            _log.exception("Unexpected error while syncing with the model registry")
        if is_due:
            due = time.monotonic() + seconds
        has_work.wait(due - time.monotonic())


@dataclass(slots=True, kw_only=True)
class Submission:
    """A report and its delivery state."""

    report: Report
    is_written: bool = False
    tries: int = 0
    error: str = ""


class ReportWriter:
    """Writes reports in one thread. Any number of threads may submit them."""

    def __init__(self, registry: ModelRegistry) -> None:
        self.has_work = threading.Event()
        self._registry = registry
        self._submissions: dict[Key, Submission] = {}

    def submit(self, key: Key, report: Report) -> Submission:
        """Queue a report, replacing any other report of the same deployment."""
        held = self._submissions.get(key)
        if held is None or held.report != report:
            held = self._submissions[key] = Submission(report=report)
            self.has_work.set()
        return held

    def forget(self, key: Key) -> None:
        """Discard the report of a deployment."""
        self._submissions.pop(key, None)

    def write(
        self,
        notify: Callable[[Key], None],
        may_write: Callable[[], bool],
        *,
        only_new: bool = False,
    ) -> None:
        """Run one round. The least tried reports go first, so a rejected one blocks no others."""
        error, failures = "", 0
        for key, one in sorted(self._submissions.copy().items(), key=lambda item: item[1].tries):
            if one.is_written or (only_new and one.tries) or not may_write():
                continue
            if failures < MAX_FAILURES:
                error = self._try_report(key, one.report)
                failures, one.tries = failures + 1 if error else 0, one.tries + 1
            if not error or error != one.error:
                one.is_written, one.error = not error, error
                notify(key)

    def _try_report(self, key: Key, report: Report) -> str:
        """Try to write a report, and return the error message or "" on success."""
        try:
            self._write_report(key, report)
        except RegistryError as error:
            return str(error)
        return ""

    def _write_report(self, key: Key, report: Report) -> None:
        for move in report.moves:
            with _skip_deleted(key):
                self._move_champion(move)
        for version, tags in report.tags:
            with _skip_deleted(key):
                for name, value in tags.items():
                    self._registry.set_tag(version.name, version.version, name, value)

    def _move_champion(self, move: ChampionMove) -> None:
        registry = self._registry
        if move.only_from and registry.get_alias(move.name, CHAMPION).number != move.only_from:
            return
        if move.to:
            registry.set_alias(move.name, CHAMPION, move.to)
        else:
            registry.delete_alias(move.name, CHAMPION)


@contextmanager
def _skip_deleted(key: Key) -> Iterator[None]:
    """Skip a deleted version, so that it does not block the outcomes of others."""
    try:
        yield
    except NotRegisteredError as error:
        _log.warning("%s/%s: skipped a write to the model registry: %s", *key, error)
