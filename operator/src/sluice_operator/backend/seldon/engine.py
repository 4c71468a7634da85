"""The Seldon Core serving engine: compares actual and desired objects and writes the changes.

An engine is cheap to create and serves one pass over one deployment. In the steady state it reads
only from the cache, writes nothing and reuses its results while objects are unchanged.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Protocol

from sluice_core.types import DesiredTraffic, Routes, ServingStatus
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    AUTOSCALER,
    SELDON_SERVER,
    STATEFUL_SET,
    VOLUME_CLAIM,
    Object,
    name_of,
    namespace_of,
)

from sluice_operator.backend.autoscaler import find_limit, read_deployment
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.model_uri import Resolve, resolve_for_seldon, resolve_uris
from sluice_operator.backend.object_writer import (
    ObjectWriter,
    find_present,
    raise_worst,
    reject_stale_epoch,
    run_all,
)
from sluice_operator.backend.objects import (
    DesiredObject,
    Removal,
    epoch_of,
    is_model_server,
    is_ours,
    patched_object,
    read_owner_uid,
)
from sluice_operator.backend.observed import Objects, ObservedObjects, Readiness, ScalingLimit
from sluice_operator.backend.seldon.prune import (
    removals_on_delete,
    unused_autoscalers,
    unused_objects,
)
from sluice_operator.backend.seldon.v2_status import POD_LABEL
from sluice_operator.backend.seldon.version import SeldonVersion
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

FAILURE_GRACE = timedelta(seconds=30)
"""How long a failure is ignored, because Seldon may recover from it automatically."""


class RouterReport(Protocol):
    """The active routes, as the router reports them."""

    def routes(self, target: DeploymentTarget) -> Routes | None:
        """Return a deployment's routes, or None if they have not been read since `expire`.

        Raises:
            RouterError: The router cannot be read or its report is not understood.
        """
        ...

    def expire(self, target: DeploymentTarget) -> None:
        """Invalidate the routes read so far, because traffic has just been changed."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class SeldonClients:
    """The clients that all engines of one process share."""

    cluster: KubernetesApi
    store: ObjectCache
    report: RouterReport
    resolve: Resolve
    clock: Callable[[], datetime] = lambda: datetime.now(UTC)


class SeldonEngine:
    """A `Backend` for one deployment."""

    def __init__(
        self, target: DeploymentTarget, version: SeldonVersion, ports: SeldonClients
    ) -> None:
        self._target = target
        self._version = version
        self._ports = ports
        self._failed: frozenset[str] = frozenset()
        self._reported: tuple[Objects, Readiness] | None = None
        """The cached objects and the readiness in their status."""
        self._found: tuple[Objects, Routes | None, Readiness] | None = None
        """The cached objects and routes, and the readiness derived from both."""
        self._observed_routes: Routes | None = None
        """The routes that `observe` read since the last call to `route`."""
        self._told: DesiredTraffic | None = None
        self._has_written = False
        """Whether the last call to `route` wrote anything."""
        self._writer = ObjectWriter(target, version, ports.cluster, ports.store)

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`. It queries only the router."""
        objects = self._objects()
        limit = self._find_limit(objects)
        routes, error = self._routes()
        self._observed_routes = routes
        found = self._readiness(objects, routes)
        self._failed = frozenset(found.failed)
        return ServingStatus(
            ready=found.ready - {name},
            failed={revision: why for revision, why in found.failed.items() if revision != name},
            waiting={one: why for one, why in found.waiting.items() if one != name},
            routes=routes,
            error=error,
            limit=limit.message,
            limit_reason=limit.reason,
        )

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`. A routing without revisions removes the deployment.

        A failed write of one object does not prevent the other writes. A rollback does not query
        a remote router, which may be unreachable.
        """
        objects = self._objects()
        self._told, self._has_written = routing, False
        reject_stale_epoch(self._target, self._version.traffic, self._epoch(objects), routing.epoch)
        observed, self._observed_routes = self._observed_routes, None
        is_urgent = self._version.has_remote_router and self._withdraws_candidate(routing, objects)
        seen = self._observe_objects(objects, observed if is_urgent else self._routes()[0])
        if routing.stable is None:
            raise_worst(self._remove_all(removals_on_delete(name, objects, seen)))
            return
        resolve = partial(resolve_for_seldon, self._ports.resolve)
        uris, trouble = resolve_uris(routing, seen.uris, resolve)
        seen = replace(seen, uris=uris)
        wanted = self._version.render(self._target, routing, seen, objects)
        trouble += self._write_all(wanted, objects)
        kept = {name, *(revision.name for revision in routing.revisions)}
        trouble += self._remove_all(unused_objects(kept, objects, seen, self._ports.clock()))
        scaled = kept if self._target.autoscaling else ()
        trouble += self._remove_all(unused_autoscalers(scaled, objects))
        raise_worst(trouble)

    def pending_work(self, routing: DesiredTraffic) -> str:
        """Describe what the engine is still waiting for, or return "" if nothing is pending."""
        was_told = routing == self._told
        if was_told and self._has_written:
            return "objects were just written"
        objects = self._objects()
        wanted = {revision.name for revision in routing.revisions}
        entry = {self._target.deployment} if wanted else set()
        waiting = self._read_reported(objects).waiting
        present = {name_of(body) for bodies in objects.values() for body in bodies}
        said = [f"{name}: {why}" for name, why in sorted(waiting.items()) if name in wanted | entry]
        said += [f"waiting for {name} to be removed" for name in sorted(present - wanted - entry)]
        if not said and not was_told:  # `route` has already written its routing
            said = self._pending_writes(routing, objects)
        return "; ".join(said)

    def read_sources(self) -> Mapping[str, str]:
        """Return the URI from which Seldon loads each revision's package."""
        return self._version.uris(self._target, self._objects())

    @property
    def has_objects(self) -> bool:
        """See `Backend.has_objects`."""
        return any(self._objects().values())

    def _pending_writes(self, routing: DesiredTraffic, objects: Objects) -> list[str]:
        seen = self._observe_objects(objects, self._routes()[0])
        try:
            drawn = self._version.render(self._target, routing, seen, objects)
        except SluiceError as error:
            return [str(error)]
        present = [(desired, find_present(desired, objects)) for desired in drawn]
        unknown = [one.name for one in routing.revisions if one.name not in seen.uris]
        return [f"waiting for {name} to be created" for name in unknown] + [
            f"waiting for {desired.kind.kind} {desired.name} to be written"
            for desired, body in present
            if body is None or patched_object(body, desired, self._target) is not None
        ]

    @property
    def epoch(self) -> int:
        """The epoch of the newest routing that was written, or -1 if there is none.

        A caller that has lost its own epoch continues from this one.
        """
        return self._epoch(self._objects())

    def _objects(self) -> Objects:
        owned, target = self._ports.store.owned, self._target
        return {
            kind: tuple(
                body
                for body in owned(kind, target.namespace, target.deployment)
                if is_ours(body, target.deployment) and not is_model_server(body)
            )
            for kind in self._version.kinds
        }

    def _withdraws_candidate(self, routing: DesiredTraffic, objects: Objects) -> bool:
        """Return whether the routing removes all traffic from a candidate that still has some."""
        if routing.candidate is None or routing.weight or routing.mirror:
            return False
        listed = self._version.requested_routes(self._target, objects) or Routes()
        name = routing.candidate.name
        return bool(listed.weights.get(name) or listed.mirror.get(name))

    def _observe_objects(self, objects: Objects, routes: Routes | None) -> ObservedObjects:
        version, target = self._version, self._target
        return ObservedObjects(
            readiness=self._readiness(objects, routes),
            requested_routes=version.requested_routes(target, objects),
            routes=routes,
            uris=version.uris(target, objects),
            failed_now=self._failed,
            servers=self._servers(),
            stateful_sets=self._stateful_sets(),
        )

    def _find_limit(self, objects: Objects) -> ScalingLimit:
        target, replica_limit = self._target, self._version.replica_limit
        if replica_limit and (message := replica_limit(target, objects, self._see_pods())):
            return ScalingLimit(message=message)
        return find_limit(target, self._autoscalers()) or ScalingLimit()

    def _autoscalers(self) -> Iterator[Object]:
        """Yield the deployment's autoscalers, whether Sluice or Seldon Core 1 created them."""
        key = self._target.namespace, self._target.deployment
        for body in self._ports.store.all(AUTOSCALER):
            if (namespace_of(body), read_deployment(body)) == key and not is_model_server(body):
                yield body

    def _stateful_sets(self) -> tuple[Object, ...]:
        target = self._target
        return self._ports.store.owned(STATEFUL_SET, target.namespace, target.deployment)

    def _readiness(self, objects: Objects, routes: Routes | None) -> Readiness:
        if self._found is None or self._found[:2] != (objects, routes):
            found = self._read_reported(objects)
            if self._version.add_answering is not None:
                found = self._version.add_answering(self._target, objects, found, routes)
            self._found = objects, routes, found
        found = _ignore_recent_failures(self._found[2], self._ports.clock())
        find_unreachable = self._version.find_unreachable
        if find_unreachable and (down := find_unreachable(self._target, objects, self._see_pods())):
            return replace(found, ready=found.ready - set(down), waiting={**found.waiting, **down})
        return found

    def _see_pods(self) -> ObservedObjects:
        return ObservedObjects(servers=self._servers(), stateful_sets=self._stateful_sets())

    def _read_reported(self, objects: Objects) -> Readiness:
        if self._reported is None or self._reported[0] != objects:
            self._reported = objects, self._version.readiness(self._target, objects)
        return self._reported[1]

    def _servers(self) -> tuple[Object, ...]:
        """Return every Server in the namespace."""
        bodies = self._ports.store.all(SELDON_SERVER)
        return tuple(body for body in bodies if namespace_of(body) == self._target.namespace)

    def _routes(self) -> tuple[Routes | None, str]:
        try:
            return self._ports.report.routes(self._target), ""
        except RouterError as error:
            return None, str(error)

    def _epoch(self, objects: Objects) -> int:
        """Return the traffic object's epoch, ignoring one from an earlier owner of the name."""
        uid, held = self._target.owner_uid, self._traffic_object(objects)
        return epoch_of(held) if held is not None and read_owner_uid(held) == uid else -1

    def _traffic_object(self, objects: Objects) -> Object | None:
        bodies = objects[self._version.traffic]
        return next((body for body in bodies if name_of(body) == self._target.deployment), None)

    def _write_all(self, wanted: tuple[DesiredObject, ...], objects: Objects) -> list[SluiceError]:
        """Write all objects.

        An existing traffic object is written first, so a rollback never waits. A new one is last.
        """
        kind = self._version.traffic
        others = [desired for desired in wanted if desired.kind != kind]
        traffic = [desired for desired in wanted if desired.kind == kind]
        ordered = [*traffic, *others] if objects[kind] else [*others, *traffic]
        return run_all([partial(self._write, one, find_present(one, objects)) for one in ordered])

    def _write(self, desired: DesiredObject, present: Object | None) -> None:
        divides = desired.kind == self._version.traffic
        if divides and present is None:
            self._check_route_conflict(desired)
        if not self._writer.write(desired, present):
            return
        self._has_written = True
        if divides:
            self._ports.report.expire(self._target)

    def _check_route_conflict(self, desired: DesiredObject) -> None:
        """Check that no other object claims the route before the traffic object is created.

        Raises:
            NameTakenError: Another object claims the route.
            ClusterError: The objects could not be listed.
        """
        if self._version.check_route_conflict is not None:
            self._version.check_route_conflict(
                self._target, self._writer.unmanaged_objects(desired.kind)
            )

    def _remove_all(self, leaving: tuple[Removal, ...]) -> list[SluiceError]:
        now = self._ports.clock()
        return run_all([partial(self._remove, one, now) for one in leaving])

    def _remove(self, removal: Removal, now: datetime) -> None:
        if removal.kind == SELDON_SERVER and removal.marked:  # first, so that a failure is retried
            self._delete_claims(name_of(removal.body))
        self._writer.remove(removal, now)
        self._has_written = True
        if removal.kind == self._version.traffic:
            self._ports.report.expire(self._target)

    def _delete_claims(self, server: str) -> None:
        """Delete a Server's volumes, which Seldon would keep. Each lasts until its Pod is gone."""
        cluster, namespace = self._ports.cluster, self._target.namespace
        for claim in cluster.list(VOLUME_CLAIM, namespace, selector=f"{POD_LABEL}={server}"):
            cluster.delete(VOLUME_CLAIM, namespace, name_of(claim))


def _ignore_recent_failures(found: Readiness, now: datetime) -> Readiness:
    """Treat recent failures as waiting, because a restarting model server causes some.

    A failure from before a recent retry is also ignored, because it is not the retry's result.
    """
    moments = (found.failed_at, found.tried_at)
    young = {
        name: why
        for name, why in found.failed.items()
        if any(name in at and timedelta(0) <= now - at[name] < FAILURE_GRACE for at in moments)
    }
    lasting = {name: why for name, why in found.failed.items() if name not in young}
    return replace(found, failed=lasting, waiting={**found.waiting, **young})
