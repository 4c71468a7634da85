"""Renders Seldon Core 2 objects: a Model per revision, an entry Model and an Experiment. No I/O.

The entry Model has the deployment's name, which users always call. It serves stable's package and
has no weight of its own. It is the Experiment's `default`, so the weights split its route, and
Seldon falls back to stable's package if it cannot apply them. A revision is listed only while it
has traffic, because sticky routes survive a weight of 0.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from types import MappingProxyType

from sluice_core.api.v1alpha1 import Isolation
from sluice_core.api.validation.deployment import can_name_server
from sluice_core.types import DesiredTraffic, Revision, Routes
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    AUTOSCALER,
    DEPLOYMENT_LABEL,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Object,
    labels_of,
    name_of,
)

from sluice_operator.backend.interface import NameTakenError
from sluice_operator.backend.objects import (
    REVISION_ANNOTATION,
    STORAGE_ANNOTATION,
    TRIED_ANNOTATION,
    DesiredObject,
    Template,
    annotation,
    epoch_of,
    is_terminating,
)
from sluice_operator.backend.observed import Objects, ObservedObjects
from sluice_operator.backend.seldon.retry import get_parameter, order_parameters
from sluice_operator.backend.seldon.server_capacity import (
    can_load,
    count_pods,
    find_capacity,
    find_fitting_servers,
    is_exclusive,
    keeps_routes,
    lacks_pods,
    read_size,
)
from sluice_operator.backend.seldon.traffic import Fallback, require_supported, safe_routes
from sluice_operator.backend.seldon.v2_autoscaling import (
    ServerSize,
    count_replicas,
    count_spare,
    measure_server,
    render_autoscaler,
)
from sluice_operator.backend.seldon.v2_status import count_available, is_unscheduled
from sluice_operator.backend.target import (
    DeploymentTarget,
    choose_secret,
    find_digest,
    retry_annotation,
)

KINDS = (SELDON_SERVER, AUTOSCALER, SELDON_MODEL, SELDON_EXPERIMENT)
TRAFFIC = SELDON_EXPERIMENT
CHART_SERVER = "sluice"
"""The Server that the Sluice chart creates."""
SERVER_DEFAULTS = MappingProxyType({"serverConfig": "mlserver", "podSpec": None})
"""The fields that a dedicated Server inherits from the shared one, such as image and Secrets."""
SERVER_ANNOTATION = "sluice.dev/server"
"""The dedicated Server that was created for a revision."""


@dataclass(frozen=True, slots=True)
class RenderContext:
    """The inputs from which the desired objects are rendered."""

    target: DeploymentTarget
    routing: DesiredTraffic
    seen: ObservedObjects
    present: Mapping[str, Object]
    """Models by name."""
    servers: Mapping[str, Object]
    """The dedicated Servers of revisions, by name."""

    @property
    def entry(self) -> Object | None:
        """The existing entry Model, if any."""
        return self.present.get(self.target.deployment)

    @property
    def entry_revision(self) -> str:
        """The revision whose package the entry Model serves."""
        return annotation(self.entry, REVISION_ANNOTATION) if self.entry else ""


def render(
    target: DeploymentTarget, routing: DesiredTraffic, seen: ObservedObjects, objects: Objects
) -> tuple[DesiredObject, ...]:
    """Return the desired objects in write order, omitting revisions without a URI.

    Raises:
        UnsupportedRoutingError: Seldon does not support the routing.
    """
    require_supported(target.deployment, routing)
    if routing.stable is None:
        return ()
    servers = {name_of(body): body for body in objects.get(SELDON_SERVER, ())}
    seen = replace(seen, failed_now=seen.failed_now | _find_crowded_out(target, routing, objects))
    context = RenderContext(target, routing, seen, _models_by_name(objects), servers)
    routes = safe_traffic(context)
    models = [_model(context, revision) for revision in routing.revisions]
    placed = [one for model in models if model is not None for one in _place(context, model)]
    every = (*placed, _entry_model(context, routes), _experiment(context, routes))
    return tuple(one for one in every if one is not None and not _waits_for_pods(context, one))


def _find_crowded_out(
    target: DeploymentTarget, routing: DesiredTraffic, objects: Objects
) -> set[str]:
    """Return the candidate if it may have lacked the memory that unloaded Models have since freed.

    Seldon schedules a Model again only when it changes, or when a model server joins or leaves.

    Source: the callers of `ScheduleFailedModels` in scheduler/pkg/agent/server.go, 2.6.0 and 2.10.2
    """
    models = {name_of(body): body for body in objects.get(SELDON_MODEL, ())}
    wanted = {target.deployment, *(one.name for one in routing.revisions)}
    body = models.get(routing.candidate.name) if routing.candidate else None
    if body is None or not body["spec"].get("memory") or models.keys() - wanted:
        return set()
    return {name_of(body)} if is_unscheduled(body) else set()


def safe_traffic(context: RenderContext) -> Routes:
    """Return the traffic that is safe to request now."""
    stable, target = context.routing.stable, context.target
    answers = target.deployment in context.seen.ready
    carries = stable is not None and context.entry_revision == stable.name
    fallback = Fallback(name=target.deployment, can_serve=answers and carries)
    return safe_routes(context.routing, context.seen, fallback)


def uris(target: DeploymentTarget, objects: Objects) -> dict[str, str]:
    """Return the model URI of each revision, as resolved when its Model was created."""
    models = objects.get(SELDON_MODEL, ())
    found = {annotation(body, REVISION_ANNOTATION): _storage_uri(body) for body in models}
    return {revision: uri for revision, uri in found.items() if revision and uri}


def check_route_conflict(target: DeploymentTarget, experiments: Iterable[Object]) -> None:
    """Check that no other Experiment has the entry Model as its default. Seldon allows one.

    Raises:
        NameTakenError: Another Experiment has the entry Model as its default.
    """
    for body in experiments:
        default = (body.get("spec") or {}).get("default")
        if default == target.deployment and name_of(body) != target.deployment:
            raise NameTakenError(
                f"name is taken: Experiment {target.namespace}/{name_of(body)} already splits the"
                f" traffic of {default}; delete it, or rename the ModelDeployment"
            )


def _model(context: RenderContext, revision: Revision) -> DesiredObject | None:
    uri = context.seen.uris.get(revision.name)
    if not uri:
        return None
    home = _server_name(context, revision)
    return DesiredObject(
        kind=SELDON_MODEL,
        name=revision.name,
        spec=_model_spec(context, revision, uri, home, revision.name)
        | _replicas(context, revision.name, revision, home)
        | _keep_memory(context, revision),
        annotations={
            REVISION_ANNOTATION: revision.name,
            STORAGE_ANNOTATION: uri,
            **_retried_at(context, revision, revision.name),
            **({SERVER_ANNOTATION: home} if home == revision.name else {}),
        },
        epoch=context.routing.epoch,
    )


def _model_spec(
    context: RenderContext, revision: Revision, uri: str, server: str, name: str
) -> Plain:
    target = context.target
    known = {"deployment": target.deployment, "revision": revision.name}
    known |= {"digest": _choose_digest(context, revision, name), "ledger": target.ledger}
    present = context.present.get(name)
    tried = _retried_at(context, revision, name).get(TRIED_ANNOTATION, "")
    return {
        "storageUri": uri,
        "requirements": revision.requirements or None,
        "memory": target.memory or None,
        "server": server or None,
        "secretName": _secret(context, revision) or None,
        "parameters": order_parameters(
            [{"name": key, "value": value} for key, value in known.items() if value],
            (present.get("spec") or {}).get("parameters") or () if present else (),
            reload=present is not None and _present_retry(present) != tried,
        ),
    }


def _choose_digest(context: RenderContext, revision: Revision, name: str) -> str:
    """Return the digest that a Model requires. A running Model gets it by a reload."""
    digest = find_digest(context.target, context.routing, revision)
    if (present := _find_model(context, revision, name)) is None:
        return digest
    held = get_parameter(present["spec"], "digest")
    if revision.digest or (digest and digest != held and _can_reload(context, present)):
        return digest
    return held


def _can_reload(context: RenderContext, model: Object) -> bool:
    """Return whether a Model is down anyway, or neither a client nor a gate would notice a reload.

    Seldon removes the route of a Model whose new version finds no Server. That can happen while a
    Pod is missing, or if the Model reserves memory, which both versions then need.

    Source: modelUpdate in scheduler/pkg/envoy/processor/incremental.go.
    """
    seen, routing, spec = context.seen, context.routing, model["spec"]
    names = name_of(model), annotation(model, REVISION_ANNOTATION)
    if seen.ready.isdisjoint(names) and not count_available(model):
        return True
    servers = find_fitting_servers(
        seen.servers, spec.get("requirements") or (), spec.get("server") or ""
    )
    is_short = spec.get("memory") or any(read_size(one)[2] for one in servers)
    return not is_short and routing.candidate is None and routing.previous is None


def _retried_at(context: RenderContext, revision: Revision, name: str) -> dict[str, str]:
    """Return the annotation with the time of a failed Model's last retry, if any."""
    present = context.present.get(name)
    held = _present_retry(present)
    said = retry_annotation(context.routing, revision, name, context.seen, held) if present else ""
    return {TRIED_ANNOTATION: said} if said else {}


def _present_retry(present: Object | None) -> str:
    return annotation(present, TRIED_ANNOTATION) if present else ""


def _keep_memory(context: RenderContext, revision: Revision) -> Plain:
    """Keep a Model's memory setting during a rollout, because a change reloads the Model."""
    present, routing = context.present.get(revision.name), context.routing
    if present is None or (routing.candidate is None and routing.previous is None):
        return {}
    return {"memory": (present.get("spec") or {}).get("memory")}


def _replicas(context: RenderContext, name: str, revision: Revision, server: str) -> Plain:
    """Return the `replicas` field, capped at the Servers' capacity.

    A change applies immediately, because scaling does not reload the Model. If the ModelDeployment
    sets no number, the field is left alone because an HPA may write it. A new Model then starts
    with stable's replica count.
    """
    wanted, stable = context.target.replicas, context.routing.stable
    if context.target.autoscaling and name == context.target.deployment:
        wanted = context.target.autoscaling.min_replicas
    if wanted is not None:
        capacity = find_capacity(context.seen.servers, revision.requirements, server)
        return {"replicas": capacity.replicas_for(wanted) if capacity else wanted}
    like = context.present.get(stable.name) if stable and name not in context.present else None
    replicas = (like.get("spec") or {}).get("replicas") if like else None
    if name not in context.present and (moving := context.target.running.get(revision.name)):
        replicas = moving.replicas
    if replicas and (
        capacity := find_capacity(context.seen.servers, revision.requirements, server)
    ):
        replicas = min(replicas, capacity.pods)  # stable may be on a larger Server
    return {"replicas": replicas} if replicas else {}


def _secret(context: RenderContext, revision: Revision) -> str:
    present = context.present.get(revision.name)
    held = None if present is None else str((present.get("spec") or {}).get("secretName") or "")
    return choose_secret(context.target, context.routing, revision, context.seen, held)


def _server_name(context: RenderContext, revision: Revision) -> str:
    """Return a revision's Server. It is chosen once, so that a promotion moves nothing."""
    present, backend = context.present.get(revision.name), context.target.backend
    if present is not None:
        alone = annotation(present, SERVER_ANNOTATION) == revision.name
    else:
        is_wanted = backend.isolation is Isolation.SERVER or _find_original(context, revision.name)
        alone = bool(is_wanted) and revision == context.routing.candidate
    return revision.name if alone else _name_shared_server(context, revision, revision.name)


def _name_shared_server(context: RenderContext, revision: Revision, name: str) -> str:
    """Return a shared Model's Server, or "" to let Seldon choose one.

    Seldon would place a Model without requirements on any Server, including a candidate's.
    """
    original, present = _find_original(context, revision.name), _find_model(context, revision, name)
    if original is None or revision.requirements:
        return context.target.backend.server or ""
    if present is None or _can_reload(context, present):
        return name_of(original)
    return str(present["spec"].get("server") or "")


def _find_model(context: RenderContext, revision: Revision, name: str) -> Object | None:
    """Return the Model with this name if it has the revision. The entry Model may have another."""
    found = context.present.get(name)
    return found if found and annotation(found, REVISION_ANNOTATION) == revision.name else None


def _find_original(context: RenderContext, name: str) -> Object | None:
    """Return the shared Server that `isolation: Auto` copies for a revision, if there is one."""
    target, backend = context.target, context.target.backend
    if backend.isolation is not Isolation.AUTO or backend.server:
        return None
    if not can_name_server(target.deployment):
        return None
    needs = next(one.requirements for one in context.routing.revisions if one.name == name)
    servers = context.seen.servers
    shared = (one for one in servers if DEPLOYMENT_LABEL not in labels_of(one))

    def rank(server: Object) -> tuple[int, bool, str]:
        listed = server["spec"].get("capabilities") or server["spec"].get("extraCapabilities") or ()
        return len({*needs} - {*listed}), name_of(server) != CHART_SERVER, name_of(server)

    return min(find_fitting_servers(tuple(shared), needs, ""), key=rank, default=None)


def _place(context: RenderContext, model: DesiredObject) -> tuple[DesiredObject | None, ...]:
    """Return the Server and autoscaler that a revision needs, followed by its Model."""
    scaling, server = context.target.autoscaling, context.servers.get(model.name)
    if server is not None and (scaling or is_exclusive(server)):
        return _follow_server(context, model, server)
    if scaling is None:
        is_new = server is None and model.spec["server"] == model.name
        if not (is_new and (original := _find_original(context, model.name))):
            return _server(context, model), model
        replicas = int(model.spec.get("replicas") or 1)
        pods = _count_copied_pods(context, original, replicas)
        own = _build_server(context, model.name, {"capabilities": [model.name], "replicas": pods})
        return own, _bind(model, [model.name], replicas)
    stable = context.routing.stable
    assert stable is not None
    moving = context.target.running.get(stable.name)
    inherited = moving.replicas if moving else count_replicas(context.present.get(stable.name))
    replicas = min(max(inherited, scaling.min_replicas), scaling.max_replicas)
    spec = {"capabilities": [model.name], "replicas": replicas + count_spare(context.seen)}
    if model.name not in context.present or model.spec["server"] == model.name:
        model = _bind(model, [model.name], replicas)
    return _build_server(context, model.name, spec), model


def _count_copied_pods(context: RenderContext, original: Object, replicas: int) -> int:
    """Give a copy a second Pod if its original has one, so that it too outlasts a node drain."""
    return max(_pods_for(replicas, context.seen.servers), min(count_pods(original), 2))


def _waits_for_pods(context: RenderContext, desired: DesiredObject) -> bool:
    """Return whether this is a new Model that would be ready before Envoy can reach its Server."""
    if desired.kind != SELDON_MODEL or desired.name in context.present:
        return False
    is_alone = desired.annotations.get(SERVER_ANNOTATION) == desired.name
    return is_alone and not can_load(desired.name, desired.spec.get("replicas", 1), context.seen)


def _follow_server(
    context: RenderContext, model: DesiredObject, server: Object
) -> tuple[DesiredObject | None, ...]:
    """Size a dedicated Server and its Model. Pods are added before replicas and removed after."""
    target, name, present = context.target, model.name, context.present.get(model.name)
    scaling, size = target.autoscaling, measure_server(server, present, context.seen)
    most = scaling.max_replicas if scaling else target.replicas or size.pods
    capabilities = [name] if is_exclusive(server) else model.spec["requirements"]
    spec: Plain = {"capabilities": capabilities}
    autoscaler = None
    if scaling:
        bounds = render_autoscaler(target.deployment, name, scaling, size)
        autoscaler = DesiredObject(kind=AUTOSCALER, name=name, spec=bounds, epoch=model.epoch)
    elif target.replicas:
        pods = target.replicas + size.spare
        if original := _find_original(context, name):
            pods = _count_copied_pods(context, original, target.replicas)
        spec["replicas"] = max(pods, size.count_needed_pods(most))
    if present is None:  # no route to lose, and no traffic until all replicas are ready
        model = _bind(model, capabilities, replace(size, ready=size.pods).fit_replicas(most))
    elif model.spec["server"] == name or _can_move(context, present, size):
        model = _bind(model, capabilities, size.fit_replicas(most))
    return _build_server(context, name, spec), autoscaler, model


def _can_move(context: RenderContext, model: Object, size: ServerSize) -> bool:
    """Return whether a Model may leave a shared Server. No gate should observe the reload."""
    has_room = size.ready >= min(size.pods, count_replicas(model) + size.spare) > 0
    return has_room and context.routing.candidate is None and context.routing.previous is None


def _bind(model: DesiredObject, requirements: Sequence[str] | None, replicas: int) -> DesiredObject:
    """Return the Model bound to the Server of the same name."""
    placement = {"server": model.name, "requirements": requirements, "replicas": replicas}
    annotations = {**model.annotations, SERVER_ANNOTATION: model.name}
    return replace(model, spec=model.spec | placement, annotations=annotations)


def _server(context: RenderContext, model: DesiredObject) -> DesiredObject | None:
    """Return a revision's dedicated Server, or None if it uses a shared one."""
    if model.spec["server"] != model.name:
        return None
    replicas = context.target.replicas or model.spec.get("replicas")
    pods = {"replicas": _pods_for(replicas, context.seen.servers)} if replicas else {}
    return _build_server(context, model.name, {"capabilities": model.spec["requirements"], **pods})


def _build_server(context: RenderContext, name: str, spec: Plain) -> DesiredObject:
    """Build a Server that keeps its first epoch.

    Seldon copies annotations to the Pods, so a new epoch would restart them.
    """
    present, original = context.servers.get(name), _find_original(context, name)
    like = name_of(original) if original else context.target.backend.server or CHART_SERVER
    return DesiredObject(
        kind=SELDON_SERVER,
        name=name,
        spec=spec,
        template=Template(name=like, otherwise=SERVER_DEFAULTS),
        annotations={REVISION_ANNOTATION: name},
        epoch=epoch_of(present) if present else context.routing.epoch,
    )


def _pods_for(replicas: int, servers: Iterable[Object]) -> int:
    """Return the Pod count, with a spare if needed.

    Seldon 2.6.0 removes all traffic from a Model that has more replicas than Pods.
    """
    spare = replicas > 1 and not any(keeps_routes(server) for server in servers)
    return replicas + spare


def _entry_model(context: RenderContext, routes: Routes) -> DesiredObject | None:
    """Return the entry Model, which is not modified while traffic is changing."""
    stable, present = context.routing.stable, context.entry
    assert stable is not None
    if present is None or _is_unreachable(context):
        return _build_entry(context, stable)
    if routes != context.seen.requested_routes:
        return None
    if context.entry_revision == stable.name or _is_settled(context):
        return _build_entry(context, stable)
    return _unchanged_entry(context, present)


def _is_unreachable(context: RenderContext) -> bool:
    """Return whether the entry Model is not ready and nothing is routed. Its URI may be wrong.

    It would then keep the Experiment inactive forever, and so block every later model.
    """
    routes = context.seen.routes
    alone = routes is not None and not routes.weights
    return alone and context.target.deployment not in context.seen.ready


def _is_settled(context: RenderContext) -> bool:
    """Return whether the entry Model may follow stable: no rollout or bake, and routes match."""
    routing = context.routing
    alone = routing.candidate is None and routing.previous is None
    steady = alone and context.seen.requested_routes == context.seen.routes == routing.routes
    return steady and not _is_short_of_pods(context)


def _is_short_of_pods(context: RenderContext) -> bool:
    """Return whether too few Pods are available to reload the entry Model and keep its route."""
    stable, servers = context.routing.stable, context.seen.servers
    assert stable is not None
    capacity = find_capacity(servers, stable.requirements, context.target.backend.server or "")
    return any(lacks_pods(one) for one in servers if capacity and name_of(one) == capacity.server)


def _build_entry(context: RenderContext, revision: Revision) -> DesiredObject | None:
    target, uri = context.target, context.seen.uris.get(revision.name)
    if not uri:
        return None
    server = _name_shared_server(context, revision, target.deployment)
    spec = _model_spec(context, revision, uri, server, target.deployment)
    spec |= _replicas(context, target.deployment, revision, server)
    if context.entry is not None and context.entry_revision == revision.name:
        # requesting more memory than a server has would remove the route that users call
        spec["memory"] = (context.entry.get("spec") or {}).get("memory")
    return DesiredObject(
        kind=SELDON_MODEL,
        name=target.deployment,
        spec=spec,
        annotations={
            REVISION_ANNOTATION: revision.name,
            STORAGE_ANNOTATION: uri,
            **_retried_at(context, revision, target.deployment),
        },
        epoch=context.routing.epoch,
    )


def _unchanged_entry(context: RenderContext, present: Object) -> DesiredObject:
    carried = (REVISION_ANNOTATION, STORAGE_ANNOTATION, TRIED_ANNOTATION)
    return DesiredObject(
        kind=SELDON_MODEL,
        name=context.target.deployment,
        spec={"storageUri": _storage_uri(present)},
        annotations={key: said for key in carried if (said := annotation(present, key))},
        epoch=context.routing.epoch,
    )


def _experiment(context: RenderContext, routes: Routes) -> DesiredObject | None:
    entry = context.target.deployment
    if context.entry is None and context.seen.requested_routes is None and not context.seen.uris:
        return None
    stable = context.routing.stable
    is_left_over = context.entry and stable and context.entry_revision != stable.name
    if is_left_over and context.seen.requested_routes is None and routes.weights.get(entry):
        return None  # a new Experiment must not route to the package of a replaced first model
    weights = {entry: 0, **routes.weights}
    mirrored = [name for name in routes.mirror if name not in weights][:1]
    return DesiredObject(
        kind=SELDON_EXPERIMENT,
        name=entry,
        spec={
            "default": entry,
            "candidates": [{"name": name, "weight": share} for name, share in weights.items()],
            "mirror": {"name": mirrored[0], "percent": routes.mirror[mirrored[0]]}
            if mirrored
            else None,
        },
        epoch=context.routing.epoch,
        fenced=True,
    )


def _models_by_name(objects: Objects) -> dict[str, Object]:
    models = objects.get(SELDON_MODEL, ())
    return {name_of(body): body for body in models if not is_terminating(body)}


def _storage_uri(body: Object) -> str:
    return annotation(body, STORAGE_ANNOTATION)
