"""Decouples reconcile passes from the registry. Two background threads make all requests."""

import logging
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from sluice_core.api.scalars import DIGEST
from sluice_core.api.status import RegistryStatus
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.types import Revision

from sluice_operator.registry.alias_poller import AliasPoller, Lookup, Subscription
from sluice_operator.registry.follow import ResolvedSpec, await_tags, follow_alias
from sluice_operator.registry.interface import Key, ModelRegistry
from sluice_operator.registry.mlflow_server import DIGEST_TAG
from sluice_operator.registry.outcomes import find_rejection
from sluice_operator.registry.report import build_report, mark_reported
from sluice_operator.registry.report_writer import ReportWriter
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
