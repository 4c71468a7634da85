"""Leader election with a Lease: one operator acts and writes while the others stand by.

No clocks are compared. A leader leads until DEADLINE after it *sent* its last confirmed renewal. A
standby takes over once it has *observed* the Lease unchanged for DURATION, which starts later and
lasts longer. Two replicas therefore never lead at once, unless one clock runs 1.5 times as fast as
another. Every write carries the version it was based on, so only one of two contenders wins.

Source: k8s.io/client-go tools/leaderelection (locally observed time and its three durations).
Sluice differs in three ways:

- Unobserved time (a suspended machine or a clock jump) counts as at most MAX_UNSEEN_SECONDS.
- A standby waits as long for a deleted Lease as for an unrenewed one. The leader recreates it.
- The identity in the Lease is unique to the process, so that a replica with the same name cannot
  lead in its place.
"""

import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from uuid import uuid4

from sluice_base.times import format_micro_timestamp
from sluice_kube.errors import AlreadyExistsError, ClusterError, ConflictError
from sluice_kube.interface import KubernetesApi, ObjectList, Plain
from sluice_kube.resources import LEASE, Kind, Object, resource_version

LOG = logging.getLogger(__name__)
DURATION_SECONDS = 15.0
"""How long a Lease must be observed unchanged before another replica may acquire it."""
DEADLINE_SECONDS = 10.0
"""How long a leader keeps leading after it sent its last confirmed renewal."""
RENEW_SECONDS = 5.0
"""The interval between renewals."""
MAX_UNSEEN_SECONDS = 2.0
"""The maximum time that counts between two reads. A standby reads the Lease every second."""


def boot_time_seconds() -> float:
    """Return the seconds since boot, including time spent suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseObservation:
    """The last observed Lease, and how long it has been unchanged."""

    lease: Object | None = None
    """The Lease, or None if it does not exist."""
    observed_at: float = 0.0
    unchanged_seconds: float = 0.0

    def updated(
        self, lease: Object | None, asked_at: float, answered_at: float
    ) -> "LeaseObservation":
        """Return the observation after another read. Only time between two requests counts."""
        if _version(lease) != _version(self.lease):
            return LeaseObservation(lease=lease, observed_at=answered_at)
        passed = min(max(asked_at - self.observed_at, 0.0), MAX_UNSEEN_SECONDS)
        unchanged = self.unchanged_seconds + passed
        return replace(self, observed_at=answered_at, unchanged_seconds=unchanged)

    def is_expired(self) -> bool:
        """Return whether the Lease was released or has been unchanged for its full duration."""
        if self.lease is not None and not holder_of(self.lease):
            return True
        return self.unchanged_seconds >= self._duration()

    def _duration(self) -> float:
        """Return the Lease's duration, which its holder may have set above the default."""
        spec = (self.lease or {}).get("spec") or {}
        return max(DURATION_SECONDS, float(spec.get("leaseDurationSeconds") or 0))


@dataclass(frozen=True, slots=True, kw_only=True)
class LeadershipTerm:
    """This replica's current term as leader."""

    lease: Object
    """The Lease as this replica last wrote it."""
    renewed_at: float
    """When the last renewal was sent."""

    def is_due(self, now: float) -> bool:
        """Return whether the Lease is due for renewal."""
        return now - self.renewed_at >= RENEW_SECONDS

    def is_over(self, now: float) -> bool:
        """Return whether this replica must stop acting, because another may lead soon."""
        return now - self.renewed_at >= DEADLINE_SECONDS


class LeaderElector:
    """One election candidate. Call `step` every second and check `is_leading` before each write."""

    def __init__(
        self,
        cluster: KubernetesApi,
        namespace: str,
        name: str,
        identity: str,
        clock: Callable[[], float] = boot_time_seconds,
    ) -> None:
        self.identity = f"{identity}_{uuid4().hex[:8]}"
        """The holder identity written to the Lease."""
        self._cluster = cluster
        self._metadata = {"namespace": namespace, "name": name}
        self._clock = clock
        self._term: LeadershipTerm | None = None
        self._observed: LeaseObservation | None = None
        self._released = False

    @property
    def is_leading(self) -> bool:
        """Whether this replica may act now. It expires automatically and is thread-safe."""
        term = self._term
        return term is not None and not self._released and not term.is_over(self._clock())

    def step(self) -> bool:
        """Renew or try to acquire the Lease when due, and return whether this replica leads.

        Call this from one thread only.
        """
        try:
            self._step()
        except ClusterError as error:
            LOG.warning("Cannot read or renew the leader lease: %s", error)
        return self.is_leading

    def release(self) -> None:
        """Stop leading permanently, and release the Lease so that a standby can take over."""
        self._released = True
        try:
            self._clear_holder()
        except ClusterError as error:
            LOG.warning("Cannot release the leader lease, so it will expire instead: %s", error)

    def _step(self) -> None:
        if self._released:
            return
        if self._term is None:
            self._observe()
        elif self._term.is_due(self._clock()):
            self._renew(self._term.lease)

    def _renew(self, lease: Object) -> None:
        try:
            self._write(lease, self.identity)
        except ConflictError:
            self._observe()

    def _observe(self) -> None:
        """Read the Lease. Acquire it if it is free, or renew it if this replica holds it."""
        asked_at = self._clock()
        lease = self._cluster.get(LEASE, self._metadata["namespace"], self._metadata["name"])
        answered_at = self._clock()
        if lease is not None and holder_of(lease) == self.identity:
            self._write(lease, self.identity)
            return
        may_make = lease is None and (self._observed is None or self.is_leading)
        self._observed = self._update_observation(lease, asked_at, answered_at)
        if may_make:
            self._create()
            return
        self._term = None
        if self._observed.is_expired():
            self._take(self._observed)

    def _update_observation(
        self, lease: Object | None, asked_at: float, answered_at: float
    ) -> LeaseObservation:
        if self._observed is None:
            return LeaseObservation(lease=lease, observed_at=answered_at)
        return self._observed.updated(lease, asked_at, answered_at)

    def _take(self, observation: LeaseObservation) -> None:
        """Try to acquire an expired Lease. Another replica may win the race."""
        if observation.lease is None:
            self._create()
            return
        try:
            self._write(observation.lease, self.identity)
        except ConflictError:
            LOG.info("Another replica acquired the leader lease")

    def _create(self) -> None:
        sent_at = self._clock()
        spec = {"holderIdentity": self.identity, "leaseTransitions": 0, **_times(is_new=True)}
        try:
            made = self._cluster.create(LEASE, {"metadata": self._metadata, "spec": spec})
        except AlreadyExistsError:
            LOG.info("Another replica created the leader lease")
            self._term = None
        else:
            self._lead(made, sent_at)

    def _write(self, lease: Object, holder: str) -> None:
        """Write the holder to the Lease, unless the Lease has changed since it was read."""
        sent_at = self._clock()
        written = self._cluster.replace(LEASE, with_holder(lease, holder))
        # without a new version, no standby could see the renewal
        if resource_version(written) != resource_version(lease):
            self._lead(written, sent_at)

    def _lead(self, lease: Object, sent_at: float) -> None:
        if self._term is None:
            LOG.info("Acquired the leader lease as %s", self.identity)
        self._term, self._observed = (
            LeadershipTerm(lease=lease, renewed_at=sent_at),
            LeaseObservation(lease=lease),
        )

    def _clear_holder(self) -> None:
        term, self._term = self._term, None
        if term is None:
            return
        try:
            self._cluster.replace(LEASE, with_holder(term.lease, ""))
        except ConflictError:
            lease = self._cluster.get(LEASE, self._metadata["namespace"], self._metadata["name"])
            if lease is not None and holder_of(lease) == self.identity:
                self._cluster.replace(LEASE, with_holder(lease, ""))


def holder_of(lease: Object) -> str:
    """Return the holder of the Lease, or "" if it was released."""
    return str((lease.get("spec") or {}).get("holderIdentity") or "")


def with_holder(lease: Object, holder: str) -> Plain:
    """Return the Lease with a new holder, or renewed if the holder is the same."""
    spec = dict(lease.get("spec") or {})
    is_new = spec.get("holderIdentity") != holder
    if is_new and holder:
        spec["leaseTransitions"] = int(spec.get("leaseTransitions") or 0) + 1
    return {**lease, "spec": {**spec, "holderIdentity": holder, **_times(is_new=is_new)}}


def _times(*, is_new: bool) -> Plain:
    """Return the Lease's duration and timestamps. The timestamps are informational only."""
    now = format_micro_timestamp(datetime.now(UTC))
    taken = {"acquireTime": now} if is_new else {}
    return {"leaseDurationSeconds": int(DURATION_SECONDS), "renewTime": now, **taken}


def _version(lease: Object | None) -> int:
    return 0 if lease is None else resource_version(lease)


class NotLeaderError(ClusterError):
    """Another replica is the leader, or this replica's lease was not renewed in time."""


class LeaderOnlyClient:
    """A `KubernetesApi` whose writes require the lease.

    The lease may expire between the check and the write. The resourceVersion in each write protects
    against that race.
    """

    def __init__(self, cluster: KubernetesApi, is_leading: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._is_leading = is_leading

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """See `KubernetesApi.get`."""
        return self._cluster.get(kind, namespace, name)

    def list(self, kind: Kind, namespace: str = "", *, selector: str = "") -> ObjectList:
        """See `KubernetesApi.list`."""
        return self._cluster.list(kind, namespace, selector=selector)

    def create(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.create`."""
        self._require_leadership()
        return self._cluster.create(kind, body)

    def apply(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.apply`."""
        self._require_leadership()
        return self._cluster.apply(kind, body)

    def replace_status(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace_status`."""
        self._require_leadership()
        return self._cluster.replace_status(kind, body)

    def replace(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace`."""
        self._require_leadership()
        return self._cluster.replace(kind, body)

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        """See `KubernetesApi.set_finalizers`."""
        self._require_leadership()
        return self._cluster.set_finalizers(kind, body, finalizers)

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        """See `KubernetesApi.delete`."""
        self._require_leadership()
        self._cluster.delete(kind, namespace, name, uid=uid, resource_version=resource_version)

    def allowed(self, verb: str, kind: Kind, namespace: str = "", subresource: str = "") -> bool:
        """See `KubernetesApi.allowed`."""
        return self._cluster.allowed(verb, kind, namespace, subresource)

    def _require_leadership(self) -> None:
        if not self._is_leading():
            raise NotLeaderError("this operator replica is not the leader; nothing was written")
