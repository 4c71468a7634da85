"""Renders Seldon Core 1 objects: one SeldonDeployment with a predictor per revision. No I/O.

Seldon updates the VirtualService that splits traffic only while no predictor is missing a replica.
A candidate with a crash-looping Pod would therefore keep its traffic forever. On a rollback, its
predictor is removed until the candidate is to get traffic again. Until the traffic has moved,
stable is pinned to its available replicas.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from sluice_base.times import parse_timestamp
from sluice_core.api.v1alpha1 import Ingress
from sluice_core.errors import UnsupportedRoutingError
from sluice_core.types import DesiredTraffic, Revision, Routes
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    SELDON_DEPLOYMENT,
    Object,
    annotations_of,
    name_of,
    status_of,
)

from sluice_operator.backend.objects import (
    TRIED_ANNOTATION,
    DesiredObject,
    annotation,
    is_terminating,
)
from sluice_operator.backend.observed import Objects, ObservedObjects, Readiness
from sluice_operator.backend.seldon.retry import get_parameter, order_parameters
from sluice_operator.backend.seldon.traffic import Fallback, require_supported, safe_routes
from sluice_operator.backend.seldon.v1_workloads import (
    ANNOTATIONS,
    CONTAINER,
    SHADOW,
    describe_ramp_up,
    has_answering_pods,
    is_complete,
    read_replicas,
    render_hpa_spec,
    render_pod_spec,
    was_created,
)
from sluice_operator.backend.target import (
    DeploymentTarget,
    choose_secret,
    find_digest,
    retry_annotation,
)

KINDS = (SELDON_DEPLOYMENT,)
TRAFFIC = SELDON_DEPLOYMENT
IMPLEMENTATION = "SLUICE_SERVER"
"""The prepackaged server that Seldon's ConfigMap must define. See docs/get-started/install.md."""
URI_PREFIX = "sluice.dev/storage-uri."
"""The annotation prefix, before a revision's name, for its originally resolved model URI."""
EVICTED_ANNOTATION = "sluice.dev/sent-home"
"""The candidate whose predictor was removed so that Seldon could move its traffic."""
AVAILABLE = "Available"
"""The state of a SeldonDeployment whose VirtualService matches its predictors."""
TRIED_PREFIX = f"{TRIED_ANNOTATION}."
"""The annotation prefix, before a revision's name, for the time of its last retry."""
Order = Callable[[list[Plain]], list[Any]]
"""Returns parameters in the order in which to write them."""
PROGRESS_DEADLINE_WORDS = "no longer progressing"
"""The text in `status.description` when a predictor exceeds its progress deadline."""


def render(
    target: DeploymentTarget, routing: DesiredTraffic, seen: ObservedObjects, objects: Objects
) -> tuple[DesiredObject, ...]:
    """Return the desired SeldonDeployment, or nothing until stable's model URI is known.

    Raises:
        UnsupportedRoutingError: Seldon or its ingress does not support the routing.
    """
    require_supported(target.deployment, routing)
    stable = routing.stable
    if stable is None or stable.name not in seen.uris:
        return ()
    present = _present(target, objects)
    wanted = safe_routes(routing, seen, Fallback(name=stable.name))
    gone = _evicted_candidate(routing, seen, wanted, present)
    pinned = {one: _available_replicas(routing, one, seen, present) for one in routing.revisions}
    unscaled = replace(target, autoscaling=None)  # with an hpaSpec, Seldon ignores replicas
    predictors = [
        *(
            _predictor(
                _with_secret_and_ledger(target, routing, one, seen, present),
                replace(one, digest=_choose_digest(target, routing, one, present)),
                seen,
                wanted,
                partial(order_parameters, **_parameter_order(routing, one, seen, present)),
            )
            | _components(unscaled if pinned[one] else target, routing, one, wanted, present)
            | pinned[one]
            for one in _served_revisions(routing, seen, gone)
        ),
        *_unwanted_predictors(routing, wanted, present),
    ]
    _check_ambassador(target, predictors)
    return (
        DesiredObject(
            kind=SELDON_DEPLOYMENT,
            name=target.deployment,
            spec={"protocol": "v2", "predictors": predictors},
            annotations=_annotations(routing, seen, gone)
            | {
                TRIED_PREFIX + one.name: again
                for one in routing.revisions
                if (again := _retried_at(routing, one, seen, present))
            },
            epoch=routing.epoch,
            fenced=True,
        ),
    )


def readiness(target: DeploymentTarget, objects: Objects) -> Readiness:
    """Return the readiness of each predictor from the replica counts that Seldon reports."""
    body = _present(target, objects)
    if body is None:
        return Readiness()
    status, predictors = status_of(body), _predictors(body)
    gave_up = status.get("state") == "Failed" and PROGRESS_DEADLINE_WORDS in str(
        status.get("description")
    )
    short = {name for name, one in predictors.items() if not is_complete(body, one)}
    ready, failed, waiting = [], {}, {}
    for name, predictor in predictors.items():
        if not _is_rendered(body, name, predictor):
            waiting[name] = "its predictor was changed; Sluice is restoring it"
        elif not gave_up and (lacking := describe_ramp_up(target, body, predictor)):
            waiting[name] = lacking
        elif has_answering_pods(body, predictor):
            ready.append(name)
            waiting |= {name: _describe_missing_replicas(body, predictor)} if name in short else {}
        elif gave_up and short == {name} and was_created(body, predictor):
            failed[name] = str(status["description"])
        else:
            waiting[name] = str(status.get("description") or "no replica is available yet")
    moments = {name: parse_timestamp(annotation(body, TRIED_PREFIX + name)) for name in predictors}
    return Readiness(
        ready=frozenset(ready),
        failed=failed,
        waiting=waiting,
        tried_at={name: moment for name, moment in moments.items() if moment is not None},
    )


def requested_routes(target: DeploymentTarget, objects: Objects) -> Routes | None:
    """Return the traffic in the SeldonDeployment, omitting predictors without any."""
    body = _present(target, objects)
    if body is None:
        return None
    predictors = _predictors(body)
    shares = {name: int(one.get("traffic") or 0) for name, one in predictors.items()}
    shadows = {name for name, one in predictors.items() if one.get("shadow")}
    return Routes(
        weights={name: share for name, share in shares.items() if share and name not in shadows},
        mirror={name: shares[name] for name in shadows},
    )


def uris(target: DeploymentTarget, objects: Objects) -> dict[str, str]:
    """Return the model URI of each revision, as resolved when its predictor was created."""
    body = _present(target, objects)
    if body is None:
        return {}
    annotations = annotations_of(body)
    return {
        key.removeprefix(URI_PREFIX): uri
        for key, uri in annotations.items()
        if key.startswith(URI_PREFIX)
    }


def _annotations(routing: DesiredTraffic, seen: ObservedObjects, gone: str) -> dict[str, str]:
    known = {
        URI_PREFIX + revision.name: seen.uris[revision.name]
        for revision in routing.revisions
        if revision.name in seen.uris
    }
    return known | ({EVICTED_ANNOTATION: gone} if gone else {})


def _served_revisions(routing: DesiredTraffic, seen: ObservedObjects, gone: str) -> list[Revision]:
    """Return the revisions that get a predictor.

    Stable is first, because Ambassador gives the first predictor the remaining traffic. A shadow is
    removed until mirroring stops, and then recreated. If it were modified instead, Seldon would
    keep mirroring until its new Pods are ready.
    """
    dismissed = {gone}
    if routing.candidate and not (routing.weight or routing.mirror) and seen.routes is not None:
        dismissed |= {routing.candidate.name} & seen.routes.mirror.keys()
    return [one for one in routing.revisions if one.name in seen.uris and one.name not in dismissed]


def _evicted_candidate(
    routing: DesiredTraffic, seen: ObservedObjects, wanted: Routes, present: Object | None
) -> str:
    """Return the candidate whose predictor must be removed to move its traffic, or ""."""
    candidate = routing.candidate
    if candidate is None or routing.weight or routing.mirror or present is None:
        return ""
    if candidate.name in {**wanted.weights, **wanted.mirror}:  # no other revision can take over
        return ""
    if annotation(present, EVICTED_ANNOTATION) == candidate.name:
        return candidate.name
    busy = _has_traffic(candidate, seen.requested_routes) or _has_traffic(candidate, seen.routes)
    return candidate.name if busy and _waits_for_replicas(present, candidate) else ""


def _has_traffic(revision: Revision, routes: Routes | None) -> bool:
    return routes is not None and revision.name in {**routes.weights, **routes.mirror}


def _waits_for_replicas(present: Object, revision: Revision) -> bool:
    """Return whether Seldon waits for replicas before it moves a predictor's traffic."""
    predictor = _present_predictor(revision, present)
    if predictor is None:
        return False
    state = status_of(present).get("state")
    return state != AVAILABLE or not is_complete(present, predictor)


def _retried_at(
    routing: DesiredTraffic, revision: Revision, seen: ObservedObjects, present: Object | None
) -> str:
    """Return when a failed predictor was retried, or "" if it never was."""
    if present is None or _present_predictor(revision, present) is None:
        return ""
    held = annotation(present, TRIED_PREFIX + revision.name)
    return retry_annotation(routing, revision, revision.name, seen, held)


def _parameter_order(
    routing: DesiredTraffic, revision: Revision, seen: ObservedObjects, present: Object | None
) -> Plain:
    """Return the keyword arguments for `order_parameters`."""
    held = annotation(present, TRIED_PREFIX + revision.name) if present else ""
    graph = (_present_predictor(revision, present) or {}).get("graph") or {}
    reload = _retried_at(routing, revision, seen, present) not in {"", held}
    return {"present": graph.get("parameters") or (), "reload": reload}


def _predictor(
    target: DeploymentTarget,
    revision: Revision,
    seen: ObservedObjects,
    wanted: Routes,
    ordered: Order,
) -> Plain:
    name = revision.name
    shadow = wanted.mirror.get(name, 0)
    return {
        "name": name,
        "traffic": shadow or wanted.weights.get(name, 0) or None,
        "shadow": bool(shadow) or None,
        "replicas": target.replicas,
        "labels": {"version": name},
        "graph": {
            "name": CONTAINER,
            "type": "MODEL",
            "implementation": IMPLEMENTATION,
            "modelUri": seen.uris[name],
            "envSecretRefName": target.secret_name or None,
            "parameters": ordered(_parameters(target, revision, mirrored=bool(shadow))),
        },
    }


def _choose_digest(
    target: DeploymentTarget, routing: DesiredTraffic, revision: Revision, present: Object | None
) -> str:
    """Return the digest that a predictor requires. A change replaces its Pods, so it waits."""
    known, digest = _present_predictor(revision, present), find_digest(target, routing, revision)
    if known is None or revision.digest or (digest and _is_at_rest(routing)):
        return digest
    return get_parameter(known.get("graph") or {}, "digest")


def _with_secret_and_ledger(
    target: DeploymentTarget,
    routing: DesiredTraffic,
    revision: Revision,
    seen: ObservedObjects,
    present: Object | None,
) -> DeploymentTarget:
    """Return the target with one revision's Secret and the ledger that its Pods write to.

    A ledger change restarts the Pods, so it is deferred until no rollout is in progress.
    """
    known = _present_predictor(revision, present)
    if known is None:
        return replace(target, secret_name=choose_secret(target, routing, revision, seen, None))
    graph = known.get("graph") or {}
    held = str(graph.get("envSecretRefName") or "")
    return replace(
        target,
        secret_name=choose_secret(target, routing, revision, seen, held),
        ledger=target.ledger if _is_at_rest(routing) else get_parameter(graph, "ledger"),
    )


def _available_replicas(
    routing: DesiredTraffic, revision: Revision, seen: ObservedObjects, present: Object | None
) -> Plain:
    """Pin stable to its available replicas while a candidate's traffic is rolled back.

    Seldon would otherwise wait for a missing replica, possibly forever.
    """
    candidate, known = routing.candidate, _present_predictor(revision, present)
    if candidate is None or routing.weight or routing.mirror or known is None or present is None:
        return {}
    if revision != routing.stable or not _has_traffic(candidate, seen.routes):
        return {}
    there = min(one.available for one in read_replicas(present, known))
    return {"replicas": there} if there and not is_complete(present, known) else {}


def _parameters(target: DeploymentTarget, revision: Revision, *, mirrored: bool) -> list[Plain]:
    """Return the model server's parameters.

    `mirrored` is passed explicitly, because the executor drops the host of mirrored requests.
    """
    known = {"deployment": target.deployment, "revision": revision.name, "digest": revision.digest}
    known |= {"ledger": target.ledger, "mirrored": "true" if mirrored else ""}
    return [
        {"name": key, "value": value, "type": "STRING"} for key, value in known.items() if value
    ]


def _components(
    target: DeploymentTarget,
    routing: DesiredTraffic,
    revision: Revision,
    wanted: Routes,
    present: Object | None,
) -> Plain:
    """Return the Pod settings of a predictor that Sluice does not leave to Seldon.

    Shadow Pods have their own name, so Seldon starts them next to the others and moves the traffic
    once they are ready. During a rollout, the other settings are kept, because a change restarts
    the predictor.
    """
    known = _present_predictor(revision, present)
    components: Sequence[Mapping[str, Any]] = (known or {}).get("componentSpecs") or ({},)
    before, *others = components
    first = render_hpa_spec(target, known, _count_inherited(routing, revision, present))
    if known is None or _is_at_rest(routing):
        first["spec"] = render_pod_spec(target, before.get("spec") or {})
        first["metadata"] = {"annotations": ANNOTATIONS}
    if revision.name in wanted.mirror:
        first.setdefault("metadata", {})["name"] = SHADOW
    elif (before.get("metadata") or {}).get("name") == SHADOW:
        first.setdefault("metadata", {})["name"] = None
    return {"componentSpecs": [first, *others]} if first else {}


def _count_inherited(routing: DesiredTraffic, revision: Revision, present: Object | None) -> int:
    """Return the replicas that the candidate needs to replace stable, or 0 for other revisions."""
    stable = _present_predictor(routing.stable, present) if routing.stable else None
    if revision != routing.candidate or present is None or stable is None:
        return 0
    return read_replicas(present, stable)[0].wanted


def _is_at_rest(routing: DesiredTraffic) -> bool:
    return routing.candidate is None and routing.previous is None


def _unwanted_predictors(
    routing: DesiredTraffic, wanted: Routes, present: Object | None
) -> list[Plain]:
    """Return obsolete predictors that must keep their traffic until stable can take it."""
    ours = {revision.name for revision in routing.revisions}
    known = _predictors(present) if present is not None else {}
    return [
        {**one, "traffic": wanted.weights[name], "shadow": None}
        for name, one in known.items()
        if name in wanted.weights and name not in ours
    ]


def _check_ambassador(target: DeploymentTarget, predictors: list[Plain]) -> None:
    """Reject a weight of 0 for Ambassador, which drops it and then splits traffic evenly.

    Raises:
        UnsupportedRoutingError: A predictor has no traffic.
    """
    idle = [one["name"] for one in predictors if not one.get("traffic")]
    if target.backend.ingress is Ingress.AMBASSADOR and idle:
        raise UnsupportedRoutingError(
            f"backend.ingress: Ambassador cannot keep {', '.join(idle)} at a weight of 0, and would"
            " split traffic evenly instead; use Istio",
            code="UnsupportedZeroWeight",
        )


def _present(target: DeploymentTarget, objects: Objects) -> Object | None:
    bodies = objects.get(SELDON_DEPLOYMENT, ())
    held = next((one for one in bodies if name_of(one) == target.deployment), None)
    return None if held is None or is_terminating(held) else held


def _predictors(body: Object) -> dict[str, Mapping[str, Any]]:
    return {one["name"]: one for one in (body.get("spec") or {}).get("predictors") or ()}


def _present_predictor(revision: Revision, present: Object | None) -> Mapping[str, Any] | None:
    """Return the existing predictor of a revision, or None."""
    return None if present is None else _predictors(present).get(revision.name)


def _describe_missing_replicas(body: Object, predictor: Mapping[str, Any]) -> str:
    every = read_replicas(body, predictor)
    there, wanted = sum(one.available for one in every), sum(one.wanted for one in every)
    return f"{there} of {wanted} replicas are available; Seldon shifts traffic only when all are"


def _is_rendered(body: Object, name: str, predictor: Mapping[str, Any]) -> bool:
    carried = (predictor.get("graph") or {}).get("modelUri")
    return bool(carried == annotation(body, URI_PREFIX + name))
