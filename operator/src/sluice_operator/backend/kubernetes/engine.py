"""The serving engine of the Kubernetes backend. It reads only from the cache.

A revision gets a route once it is ready. Its objects are deleted only after every ready gateway Pod
has confirmed routes without it.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from uuid import uuid4

from sluice_core.errors import SpecError
from sluice_core.types import DesiredTraffic, Revision, ServingStatus
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    AUTOSCALER,
    CONFIG_MAP,
    DEPLOYMENT,
    POD,
    SERVICE,
    Kind,
    Object,
    name_of,
)

from sluice_operator.backend.autoscaler import find_limit
from sluice_operator.backend.kubernetes.readiness import (
    ReadCause,
    describe_shortage,
    find_identities,
    find_problems,
    find_readiness,
    get_revision,
)
from sluice_operator.backend.kubernetes.render import (
    LOCATION_ANNOTATION,
    Renderer,
    describe_unlisted,
    find_refusal,
    get_location,
    name_template,
    read_templates,
)
from sluice_operator.backend.kubernetes.routes import (
    PINS_KEY,
    ROUTES_KEY,
    LoadedRoutes,
    find_route_map,
    name_routes,
    read_upstreams,
)
from sluice_operator.backend.model_uri import Resolve, resolve_uris
from sluice_operator.backend.object_writer import (
    ObjectWriter,
    Product,
    find_present,
    raise_worst,
    reject_stale_epoch,
    run_all,
)
from sluice_operator.backend.objects import (
    SERVER_LABEL,
    STORAGE_ANNOTATION,
    DesiredObject,
    Removal,
    annotation,
    epoch_of,
    is_model_server,
    is_ours,
    is_terminating,
    plan_removal,
    read_owner_uid,
)
from sluice_operator.backend.observed import Objects, ObservedObjects, Readiness, ScalingLimit
from sluice_operator.backend.target import DeploymentTarget, find_digest
from sluice_operator.gateway.traffic import (
    interim_routes,
    is_routed,
    require_supported,
    revisions_not_ready,
)
from sluice_operator.gateway.upstreams import Upstreams
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import SERVER_KINDS, SERVER_TEMPLATE
from sluice_operator.rollout.interfaces import QUOTA_EXCEEDED, find_quota_refusal

KINDS = (*SERVER_KINDS, AUTOSCALER)
_PRODUCT = Product(
    product="A standard Kubernetes API",
    controllers="the controllers of its finalizers",
    alternative="upgrade the cluster",
)


class KubernetesEngine:
    """A `Backend` for one deployment."""

    def __init__(
        self,
        target: DeploymentTarget,
        *,
        cluster: KubernetesApi,
        store: ObjectCache,
        loaded: LoadedRoutes,
        resolve: Resolve,
        clock: Callable[[], datetime] = lambda: datetime.now(UTC),
        read_cause: ReadCause = lambda *_: "",
    ) -> None:
        self._target, self._store, self._loaded = target, store, loaded
        self._resolve, self._clock, self._read_cause = resolve, clock, read_cause
        self._key = target.namespace, target.deployment
        self._writer = ObjectWriter(target, _PRODUCT, cluster, store)
        self._failed: frozenset[str] = frozenset()

    @property
    def has_objects(self) -> bool:
        """See `Backend.has_objects`."""
        return any(self._list_objects().values())

    @property
    def has_traffic(self) -> bool:
        """Whether the gateway's requested routes point to this backend."""
        return bool(self._read_upstreams().weights)

    @property
    def routes_age(self) -> timedelta | None:
        """For how long the whole gateway has had the requested routes. None until it has them."""
        if self._loaded.find_requested(self._store, *self._key) is None:
            return timedelta.max
        return self._loaded.find_age(*self._key, self._read_upstreams().serial)

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`."""
        found, limit = self._find_readiness(self._read_cause), self._find_limit()
        self._failed = frozenset(found.failed)
        is_loaded = self.routes_age is not None
        return ServingStatus(
            ready=found.ready,
            failed=found.failed,
            waiting=found.waiting,
            routes=self._read_upstreams().routes if is_loaded else None,
            route_error="" if is_loaded else self._loaded.get_problem(self._target.namespace),
            limit=limit.message,
            limit_reason=limit.reason,
            identities=find_identities(self._index(DEPLOYMENT), self._read_cause),
            problems=find_problems(self._index(DEPLOYMENT), self._clock(), self._read_cause),
        )

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`. The routes are written first, so a rollback never waits."""
        require_supported(name, routing)
        held = find_route_map(self._store, *self._key)
        if held is not None and read_owner_uid(held) == self._target.owner_uid:
            reject_stale_epoch(self._target, CONFIG_MAP, epoch_of(held), routing.epoch)
        trouble = run_all([partial(self._write_routes, routing, held)])
        trouble += self._write_revisions(routing)
        now = self._clock()
        steps = self._plan_removals(routing, now)
        raise_worst(trouble + run_all([partial(self._writer.remove, one, now) for one in steps]))

    def pending_work(self, routing: DesiredTraffic) -> str:
        """See `Backend.pending_work`."""
        found, wanted = self._find_readiness(), {one.name for one in routing.revisions}
        pending = [f"waiting for {name} to be ready" for name in sorted(wanted - found.ready)]
        pending += found.failed.values()
        if self.routes_age is None or self._read_upstreams().routes != routing.routes:
            pending.append("waiting for the gateway to load the routes")
        unused = sorted({name_of(body) for _, body in self._list_unused(routing)})
        return "; ".join((*pending, *(f"waiting for {name} to be removed" for name in unused)))

    def read_sources(self) -> Mapping[str, str]:
        """See `Backend.read_sources`."""
        workloads = self._index(DEPLOYMENT).items()
        return {
            name: uri for name, one in workloads if (uri := annotation(one, STORAGE_ANNOTATION))
        }

    def find_revoked(self) -> dict[str, str]:
        """Return the running revisions that are no longer allowed, each with the remedy."""
        templates = read_templates(self._store, self._target.namespace)
        return {
            name: problem
            for name, one in self._index(DEPLOYMENT).items()
            if (location := annotation(one, LOCATION_ANNOTATION))
            and (problem := describe_unlisted(location, templates.get(name_template(location))))
        }

    def _list(self, kind: Kind) -> tuple[Object, ...]:
        owned = filter(is_model_server, self._store.owned(kind, *self._key))
        return tuple(one for one in owned if is_ours(one, self._target.deployment))

    def _list_objects(self) -> Objects:
        return {kind: self._list(kind) for kind in KINDS}

    def _index(self, kind: Kind) -> dict[str, Object]:
        return {get_revision(one): one for one in self._list(kind) if not is_terminating(one)}

    def _read_upstreams(self) -> Upstreams:
        return read_upstreams(self._loaded.find_requested(self._store, *self._key)) or Upstreams()

    def _read_addresses(self) -> dict[str, str]:
        services = self._index(SERVICE).items()
        return {name: ip for name, one in services if (ip := one["spec"].get("clusterIP"))}

    def _find_readiness(self, read_cause: ReadCause | None = None) -> Readiness:
        """A revoked candidate fails. Stable does not, or a typo in a list would be an outage."""
        workloads, routes = self._index(DEPLOYMENT), self._read_upstreams().routes
        found = find_readiness(workloads, self._list(POD), routes, self._clock(), read_cause)
        revoked = {k: why for k, why in self.find_revoked().items() if k == self._target.candidate}
        ready = found.ready.intersection(self._read_addresses()).difference(revoked)
        return replace(found, ready=ready, failed={**found.failed, **revoked})

    def _find_limit(self) -> ScalingLimit:
        for workload in self._index(DEPLOYMENT).values():
            if shortage := describe_shortage(workload, self._list(POD)):
                reason = QUOTA_EXCEEDED if find_quota_refusal(shortage) else "PodsNotStarted"
                return ScalingLimit(reason=reason, message=shortage)
        return find_limit(self._target, self._list(AUTOSCALER)) or ScalingLimit()

    def _write_routes(self, routing: DesiredTraffic, held: Object | None) -> None:
        present, ready = self._read_upstreams(), self._find_readiness().ready
        addresses: dict[str, object] = {
            name: one
            for name, one in present.addresses.items()
            if is_routed(name, [present.routes])
        }
        addresses |= self._read_addresses()
        if held is None and not (addresses and routing.revisions):
            self._loaded.request(*self._key, None)
            return
        routes = routing.routes
        if revisions_not_ready(routing, present.routes, ready) or routes.weights.keys() - addresses:
            routes = interim_routes(routing, present.routes, ready)
        wanted = {
            "serial": (routes == present.routes and present.serial) or uuid4().hex,
            "weights": routes.weights,
            "mirror": routes.mirror,
            "addresses": dict(sorted(addresses.items())),
        }
        unpinned = (one for one in routing.revisions if not one.digest)
        pins = {one.name: find_digest(self._target, routing, one) for one in unpinned}
        desired = DesiredObject(
            kind=CONFIG_MAP,
            name=name_routes(self._target.deployment),
            section="data",
            spec={
                ROUTES_KEY: Upstreams.model_validate(wanted).model_dump_json(),
                PINS_KEY: json.dumps(pins, sort_keys=True) if any(pins.values()) else None,
            },
            labels=SERVER_LABEL,
            epoch=routing.epoch,
            fenced=True,
        )
        self._writer.write(desired, held)
        if written := find_route_map(self._store, *self._key):
            own = {**written, "data": desired.spec}
            self._loaded.request(*self._key, own if routing.revisions else None)

    def _write_revisions(self, routing: DesiredTraffic) -> list[SluiceError]:
        templates = read_templates(self._store, self._target.namespace)
        uris, trouble = resolve_uris(routing, self.read_sources(), partial(self._admit, templates))
        objects = self._list_objects()
        renderer = Renderer(
            target=self._target,
            routing=routing,
            seen=ObservedObjects(
                readiness=self._find_readiness(), uris=uris, failed_now=self._failed
            ),
            templates=templates,
            workloads={get_revision(one): one for one in objects[DEPLOYMENT]},
        )
        known = (revision for revision in routing.revisions if revision.name in uris)
        wanted = (one for revision in known for one in renderer.render(revision))
        return trouble + run_all(
            [partial(self._writer.write, one, find_present(one, objects)) for one in wanted]
        )

    def _admit(self, templates: Mapping[str, Object], revision: Revision) -> str:
        """Return the URI of a new revision, unless this backend cannot serve it."""
        location = get_location(revision)
        template = templates.get(name_template(location))
        if location and (problem := describe_unlisted(location, template)):
            raise SpecError(problem, code="UnsupportedBackend")
        if template is None:
            raise SpecError(
                "the Kubernetes backend is not installed: the operator sees no PodTemplate"
                f" {self._target.namespace}/{SERVER_TEMPLATE}; set the Helm value global.backend to"
                " Both or Kubernetes, and list the namespace in the operator's gateway.namespaces",
                code="BackendNotInstalled",
            )
        uri = (
            (revision.server.sample or revision.uri) if revision.server else self._resolve(revision)
        )
        if refusal := find_refusal(self._target, revision, uri, template):
            raise SpecError(refusal, code="UnsupportedBackend")
        return uri

    def _list_unused(self, routing: DesiredTraffic) -> Iterator[tuple[Kind, Object]]:
        """Yield the objects that the routing does not need. The routes are the last to go."""
        objects, wanted = self._list_objects(), {one.name for one in routing.revisions}
        others = [(kind, one) for kind in KINDS if kind != CONFIG_MAP for one in objects[kind]]
        for kind, body in others:
            if get_revision(body) not in wanted or (
                kind == AUTOSCALER and not self._target.autoscaling
            ):
                yield kind, body
        if not (wanted or others):
            yield from ((CONFIG_MAP, one) for one in objects[CONFIG_MAP])

    def _plan_removals(self, routing: DesiredTraffic, now: datetime) -> Iterator[Removal]:
        routes, is_loaded = self._read_upstreams().routes, self.routes_age is not None
        for kind, body in self._list_unused(routing):
            is_unrouted = is_loaded and not is_routed(get_revision(body), [routes])
            if is_terminating(body):
                continue
            if kind == AUTOSCALER or (kind == CONFIG_MAP and is_unrouted):
                yield Removal(kind=kind, body=body, marked=True)
            elif is_unrouted and (step := plan_removal(kind, body, now)):
                yield step
