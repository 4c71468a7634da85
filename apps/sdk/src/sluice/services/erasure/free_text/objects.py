"""Masks subjects in the objects of local mode, and names the objects that cannot be changed.

In a cluster, a reason is immutable and only controllers write a status. A rollout's record is never
changed, because the digests that `sluice rollout replay` checks cover the reasons.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from sluice_core.signing.errors import SigningError
from sluice_core.signing.stage import parse_statement
from sluice_kube.errors import ConflictError, ForbiddenError, KindNotInstalledError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    EVENT,
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
)
from sluice_ledger.traces import drop_examples
from sluice_operator.controller.journal import JournalError, decompress
from sluice_operator.kube.folder import FolderApiServer

from sluice.services.erasure.free_text.search import TextSearch
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation

_REMEDIES: Final = {
    ROLLOUT_ACTION: "once it is processed, {delete}",
    MODEL_APPROVAL: "if it is still needed, have the decision made again; then {delete}",
    TRAINING_RUN: "once it has finished, {delete}",
    INCIDENT: "once it is closed, {delete}",
    GOVERNANCE_POLICY: "edit it and apply it again",
    ROLLOUT_RUN: "once you no longer need to replay or promote this rollout, {delete}",
    MODEL_ATTESTATION: "once its model no longer needs it, {delete}",
    MODEL_DEPLOYMENT: "check its spec; its status quotes a reason until later rollouts and"
    " decisions displace it, or you delete the deployment",
    MODEL_MONITOR: "its status quotes other objects and inputs, so erase again after those change",
    EVENT: "wait until it expires, or {delete}",
}
"""The kinds that have typed text come before those that quote it."""


def erase_objects(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search the target's namespace, and each other one that shares its audit log."""
    installation = choose_installation(erasure.target)
    if not installation.exists():
        return None
    rollouts, gaps, masked = installation.open_rollouts(), list[str](), 0
    api, namespaces = rollouts.cluster, sorted({rollouts.namespace, *search.namespaces} - {""})
    for kind, bodies in _list_objects(api, namespaces, gaps):
        if isinstance(api, FolderApiServer):
            search.files.update(api.path(kind, _identify(one)).resolve() for one in bodies)
        current = (_drop_skew_examples(erasure, api, kind, one) for one in bodies)
        for body in (one for one in current if search.test(_unpack(one))):
            is_editable = isinstance(api, FolderApiServer) and _is_editable(kind, body, bodies)
            left = _mask(search, api, kind, body) if is_editable else body
            masked += left != body
            if left == body or search.test(left):
                gaps.append(_describe(api, kind, body))
    return search.report({"masked_objects": masked}, gaps)


def _list_objects(
    api: KubernetesApi, namespaces: Sequence[str], gaps: list[str]
) -> Iterator[tuple[Kind, Sequence[Object]]]:
    """Yield the objects of each kind, and add a gap for each namespace that denies any."""
    for namespace in ("", *namespaces):
        denied = []
        for kind in (one for one in _REMEDIES if one.namespaced == bool(namespace)):
            try:
                yield kind, api.list(kind, namespace)
            except KindNotInstalledError:
                continue
            except ForbiddenError:
                denied.append(kind.plural)
        if denied:
            gaps.append(
                f"you may not list {', '.join(denied)} in {namespace or 'the cluster'}, so they"
                " were not searched; have a user with that permission repeat the erasure"
            )


def _drop_skew_examples(erasure: Erasure, api: KubernetesApi, kind: Kind, body: Object) -> Object:
    """Follow the ledger, which has deleted them. In a cluster, the monitor's next pass does so."""
    if kind != MODEL_MONITOR:
        return body
    rest: Object = json.loads(json.dumps(body), object_hook=drop_examples)
    if rest != body and isinstance(api, FolderApiServer) and not erasure.dry_run:
        with suppress(ConflictError):  # a running monitor has just written the status
            api.replace_status(kind, rest)
    return rest


def _unpack(body: Object) -> list[Any]:
    """Return an object, and the texts that it stores in encoded form."""
    status, parts = body.get("status") or {}, list[Any]([body])
    with suppress(JournalError):  # the rest of a damaged journal cannot be decoded at all
        parts += (one.decode(errors="replace") for one in decompress(status.get("journal", "")))
    if signed := status.get("statement") or (body.get("spec") or {}).get("content"):
        with suppress(SigningError):  # other attestations have no free text
            parts.append(parse_statement(signed).claim.to_dict())
    return parts


def _is_editable(kind: Kind, body: Object, peers: Sequence[Object]) -> bool:
    """Return whether a new resource version leaves the order of actions and decisions intact."""
    if kind == MODEL_APPROVAL:
        second = body["metadata"]["creationTimestamp"]
        own = (one for one in peers if one["spec"]["digest"] == body["spec"]["digest"])
        tied = (one for one in own if one["metadata"]["creationTimestamp"] == second)
        return all(one["spec"]["decision"] == body["spec"]["decision"] for one in tied)
    return bool(body.get("status")) if kind == ROLLOUT_ACTION else kind in {INCIDENT, TRAINING_RUN}


def _mask(search: TextSearch, api: KubernetesApi, kind: Kind, body: Object) -> Object:
    masked: Object = search.distinctive.mask_fields(body)
    if masked != body and not search.erasure.dry_run:
        api.replace_status(kind, search.distinctive.mask_fields(api.replace(kind, masked)))
    return masked


def _describe(api: KubernetesApi, kind: Kind, body: Object) -> str:
    namespace, name = key = _identify(body)
    delete = f"run `kubectl delete {kind.plural}.{kind.group} {name} -n {namespace}`"
    if isinstance(api, FolderApiServer):
        delete = f"delete {api.path(kind, key)}"
    remedy = _REMEDIES[kind].format(delete=delete)
    return f"{kind.kind} {'/'.join(filter(None, key))} may name a subject; {remedy}"


def _identify(body: Object) -> tuple[str, str]:
    return namespace_of(body), name_of(body)
