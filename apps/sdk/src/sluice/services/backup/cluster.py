"""Backs up Sluice's Kubernetes objects as compressed JSON Lines, and restores them.

An object and its status cannot be created in one request. The operator would treat a
ModelDeployment without a status as new and give all traffic to the model in its spec, which may be
a candidate or a rejected model. Each deployment is therefore created with an annotation that makes
the operator and monitor ignore it until its status and records are restored.
"""

import gzip
import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from http import HTTPStatus
from itertools import filterfalse
from typing import IO, Any, Final

from sluice_base.text import Text
from sluice_base.times import format_micro_timestamp
from sluice_core.api.governance import PolicySpec
from sluice_core.api.serving import TokenSource
from sluice_core.api.trainingrun import TrainingState
from sluice_core.controller.metadata import RESTORING_ANNOTATION, is_deleted, is_restoring
from sluice_core.phase import TRIAL_PHASES, Outcome, Phase
from sluice_kube.client import KubernetesClient, build_path
from sluice_kube.error_response import RequestInfo, error_from_response
from sluice_kube.errors import InvalidError, KindNotInstalledError, NotFoundError
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    ROLLOUT_RUN,
    SECRET,
    TRAINING_RUN,
    Kind,
    Object,
    annotations_of,
    name_of,
    namespace_of,
)
from sluice_monitor.retraining.runs import OWNER_ANNOTATION

from sluice.services.backup.catalog import Backup
from sluice.services.backup.choices import Part
from sluice.services.backup.errors import BackupError, LiveDataError
from sluice.services.backup.manifest import Contents, File
from sluice.services.backup.store import Restored
from sluice.services.backup.streams import Report

RESTORED_ANNOTATION: Final = "sluice.dev/restored-from"
"""Holds the name of the backup, so that a rerun recognizes deployments that it already restored."""
REQUESTER_ANNOTATION: Final = "sluice.dev/requested-by"
"""The original requester of a TrainingRun. The admission policy requires `spec.by` to be the
creator."""
EMPTY_NAMESPACE: Final = "The namespace {name} has no Sluice objects, or does not exist"
CANNOT_CREATE: Final = (
    "{kind} {name} is missing, and this account is not allowed to create it; ask a cluster"
    " administrator to apply it"
)
APPROVALS_KEPT: Final = (
    "ModelApprovals that stay in the backup, because only the approver can create one:"
    " {}. Stable models stay approved. Run {sluice approvals} to list the candidates"
    " that are not"
)
_DRY_RUN: Final = {"dryRun": "All", "fieldValidation": "Strict"}

RECORDS: Final = (ROLLOUT_RUN, INCIDENT, TRAINING_RUN)
"""Kinds that belong to a ModelDeployment. ModelMonitors and Seldon's objects are recreated.

RolloutActions are omitted because they would run again. Their results are in the RolloutRun.
"""
GOVERNANCE: Final = (GOVERNANCE_POLICY, MODEL_ATTESTATION, MODEL_APPROVAL)
KINDS: Final = {
    kind.kind: kind
    for kind in (
        MODEL_DEPLOYMENT,
        GATE_TEMPLATE,
        CLUSTER_GATE_TEMPLATE,
        SECRET,
        *RECORDS,
        *GOVERNANCE,
    )
}
PAGE_SIZE: Final = 25
"""Pages are small because one RolloutRun can approach a megabyte."""
ROLE: Final = "the chart grants it to the Jobs sluice-backup and sluice-restore"

DURING_ROLLOUT: Final = "Restored from backup {backup}, which was made during this rollout"
DURING_BAKE: Final = "Restored from backup {backup}, which was made during the bake"
RESTORED_CODE: Final = "RestoredFromBackup"
_MEMORY: Final = (
    *("phase", "since", "message", "decided", "attempt", "stable", "candidate", "previous"),
    *("standby", "step", "retreat", "goingBack", "rejected", "history", "registry", "code"),
    *("governance", "undoTarget", "identities"),
)
"""The status fields to restore. The rest (gates, conditions, timers, the last action) were observed
in the old cluster."""


class ClusterStore:
    """See `Store`."""

    part = Part.KUBERNETES
    file_name = "kubernetes.jsonl.gz"

    def __init__(self, cluster: KubernetesClient, namespaces: Sequence[str], warn: Report) -> None:
        self._cluster, self._namespaces, self._warn = cluster, namespaces, warn

    def dump(self, target: IO[bytes]) -> Contents:
        """See `Store`."""
        counts: Counter[str] = Counter()
        empty = set(self._namespaces)
        with gzip.GzipFile(fileobj=target, mode="wb", compresslevel=6) as lines:
            for body in _read_objects(self._cluster, self._namespaces):
                lines.write(json.dumps(body).encode() + b"\n")
                counts[body["kind"]] += 1
                empty.discard(namespace_of(body))
        for name in sorted(empty):
            self._warn(EMPTY_NAMESPACE.format(name=name))
        return Contents(counts=counts)

    def check(self, backup: Backup, file: File) -> None:
        """Dry-run the creation of each missing object, and of one record per kind and namespace."""
        tried: set[tuple[str, str]] = set()
        self._check_policies(backup, file)
        for saved in filterfalse(_is_approval, _read(backup, file)):
            group = saved["kind"], namespace_of(saved)
            if group in tried and KINDS[saved["kind"]] in RECORDS:
                continue
            present = self._get(saved)
            if present is None and not self._is_platforms(saved):
                self._try_to_create(saved, backup)
                tried.add(group)
            elif present and _is_deployment(saved) and _read_origin(present) != backup.name:
                raise LiveDataError(
                    f"ModelDeployment {format_name(saved)} already exists", self.part
                )

    def restore(self, backup: Backup, file: File) -> Restored:
        """See `Store`."""
        now = format_micro_timestamp(datetime.now(UTC))
        counts: Counter[str] = Counter()
        notes: list[str] = []
        lost = 0
        for saved in _read(backup, file):
            if _is_approval(saved):
                lost += self._get(saved) is None
                continue
            if _is_deployment(saved):
                is_restored = self._restore_deployment(saved, backup, now)
            elif KINDS[saved["kind"]] in RECORDS:
                is_restored = self._restore_record(saved, backup, now)
            else:
                is_restored = self._restore_setting(saved, backup, notes)
            counts[saved["kind"]] += is_restored
        for saved in filter(_is_deployment, _read(backup, file)):
            notes += self._release(saved, backup, now)
        notes += [Text(APPROVALS_KEPT, lost)] if lost else []
        summary = ", ".join(f"{count} {kind}" for kind, count in counts.items() if count)
        return Restored(summary=f"{summary or 'no objects'} restored", notes=tuple(notes))

    def finish(self) -> None:
        """Do nothing. The annotation is kept to show where a deployment came from."""

    def _check_policies(self, backup: Backup, file: File) -> None:
        """Check that no deployment would be restored without the policy that governed it."""
        policies: list[Object] = []
        for saved in _read(backup, file):  # policies come first
            if saved["kind"] == GOVERNANCE_POLICY.kind:
                is_missing = self._get(saved) is None and self._is_platforms(saved)
                policies += [saved] if is_missing else []
            elif _is_deployment(saved):
                self._require_policy(namespace_of(saved), policies)

    def _require_policy(self, namespace: str, missing: Sequence[Object]) -> None:
        lost = next((name_of(one) for one in missing if governs(one, namespace)), None)
        if lost and not any(governs(p, namespace) for p in self._cluster.list(GOVERNANCE_POLICY)):
            raise BackupError(
                f"Cannot restore the namespace {namespace} without its GovernancePolicy {lost},"
                " because models would be released without approval",
                hint="ask a cluster administrator to apply the policy first",
                code="PolicyMissing",
            )

    def _get(self, saved: Object) -> Object | None:
        return self._cluster.get(KINDS[saved["kind"]], namespace_of(saved), name_of(saved))

    def _is_platforms(self, saved: Object) -> bool:
        """Return whether the object is cluster-scoped and this account may not create it."""
        kind = KINDS[saved["kind"]]
        return not namespace_of(saved) and not self._cluster.allowed("create", kind, "")

    def _try_to_create(self, saved: Object, backup: Backup) -> None:
        kind, namespace = KINDS[saved["kind"]], namespace_of(saved)
        request = RequestInfo(verb="create", kind=kind, namespace=namespace)
        title = f"Cannot restore {kind.kind} {format_name(saved)}"
        try:
            send(self._cluster, request, _DRY_RUN, self._build_object(saved, backup))
        except NotFoundError as error:
            raise BackupError(
                f"{title}: create the namespace {namespace} first", code="NamespaceNotFound"
            ) from error
        except InvalidError as error:
            raise BackupError.wrap(error, f"{title}: ") from error
        updated = ("", "status") if _is_deployment(saved) else ("status",) * (kind in RECORDS)
        for subresource in updated:
            if not self._cluster.allowed("update", kind, namespace, subresource):
                resource = f"{kind.plural}/{subresource}".rstrip("/")
                raise BackupError(
                    f"{title}: this account is not allowed to update {resource}",
                    hint="grant that permission",
                    code="Forbidden",
                )

    def _build_object(self, saved: Object, backup: Backup) -> Plain:
        """Return the object without its old UID, versions, owners, finalizers and status."""
        kept = ("name", "namespace", "labels")
        metadata = {key: value for key, value in saved["metadata"].items() if key in kept}
        annotations = metadata["annotations"] = dict(annotations_of(saved))
        body = {key: value for key, value in saved.items() if key != "status"}
        if _is_deployment(saved):
            annotations |= dict.fromkeys((RESTORING_ANNOTATION, RESTORED_ANNOTATION), backup.name)
        if saved["kind"] == TRAINING_RUN.kind:
            annotations.setdefault(OWNER_ANNOTATION, backup.name)
            if requester := saved["spec"].get("by"):
                annotations.setdefault(REQUESTER_ANNOTATION, requester)
                body["spec"] = saved["spec"] | {"by": self._cluster.whoami()}
        return body | {"metadata": metadata}

    def _restore_deployment(self, saved: Object, backup: Backup, now: str) -> bool:
        body = self._get(saved) or self._cluster.post(
            MODEL_DEPLOYMENT, self._build_object(saved, backup)
        )
        if not is_restoring(body):
            return False
        if status := build_deployment_status(saved.get("status", {}), backup.name, now):
            self._cluster.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
        return True

    def _restore_setting(self, saved: Object, backup: Backup, notes: list[str]) -> bool:
        """Restore a template, policy, attestation or Secret. An existing one is kept."""
        present = self._get(saved)
        if present is None and self._is_platforms(saved):
            notes.append(CANNOT_CREATE.format(kind=saved["kind"], name=format_name(saved)))
            return False
        if present is None:
            self._cluster.post(KINDS[saved["kind"]], self._build_object(saved, backup))
        elif any(present.get(key) != saved.get(key) for key in ("spec", "data")):
            notes.append(
                f"{saved['kind']} {format_name(saved)} already exists and differs from the backup;"
                " it was not changed"
            )
        return present is None

    def _restore_record(self, saved: Object, backup: Backup, now: str) -> bool:
        kind, namespace = KINDS[saved["kind"]], namespace_of(saved)
        deployment = self._cluster.get(MODEL_DEPLOYMENT, namespace, saved["spec"]["deployment"])
        if deployment is None or not is_restoring(deployment):
            return False
        status = dict(saved.get("status", {}))
        if kind == ROLLOUT_RUN:
            # Skip an attempt that started during the backup, or the next would inherit its record.
            if saved["spec"]["attempt"] > deployment.get("status", {}).get("attempt", 0):
                return False
            status.pop("checkpoint", None)
        if kind == TRAINING_RUN:
            status = build_training_status(status, backup.name, now)
        body = self._get(saved)
        if body is None:
            new = self._build_object(saved, backup)
            new["metadata"]["ownerReferences"] = list(self._find_owners(saved, deployment))
            body = self._cluster.post(kind, new)
        if status:
            self._cluster.replace_status(kind, {**body, "status": status})
        return True

    def _find_owners(self, saved: Object, deployment: Object) -> Iterator[Plain]:
        """Yield owner references with new UIDs, because Kubernetes deletes orphaned objects."""
        for reference in saved["metadata"].get("ownerReferences", ()):
            owner: Object | None = None
            if reference["kind"] == MODEL_DEPLOYMENT.kind:
                owner = deployment
            elif reference["kind"] == ROLLOUT_RUN.kind:
                owner = self._cluster.get(ROLLOUT_RUN, namespace_of(saved), reference["name"])
            if owner is not None:
                yield reference | {"uid": owner["metadata"]["uid"]}

    def _release(self, saved: Object, backup: Backup, now: str) -> Iterator[str]:
        """Release a deployment to the operator, and yield notes for the user."""
        body, namespace = self._get(saved), namespace_of(saved)
        if body is not None and is_restoring(body):
            metadata = dict(body["metadata"])
            del metadata["annotations"][RESTORING_ANNOTATION]
            # Restore the field managers, or the next server-side apply would conflict.
            metadata["managedFields"] = saved["metadata"].get("managedFields", [])
            self._cluster.replace(MODEL_DEPLOYMENT, {**body, "metadata": metadata})
        status = build_deployment_status(saved.get("status", {}), backup.name, now)
        if status.get("retreat") != saved.get("status", {}).get("retreat"):
            yield (
                f"{format_name(saved)}: the rollout of {status['candidate']['uri']} was in progress"
                f" and is being rolled back; {status['stable']['uri']} serves the traffic. To"
                f" restart the rollout, run: sluice rollout retry {name_of(saved)} -n {namespace}"
            )
        if secret := saved["spec"]["model"].get("secretName"):
            yield (
                f"{format_name(saved)} needs the {SECRET.kind} {secret}, which backups do not"
                " include; create it if it is missing"
            )


def count_objects(backup: Backup, file: File) -> int:
    """Parse all saved objects, and return their number."""
    return sum(saved["kind"] in KINDS for saved in _read(backup, file))


def _read(backup: Backup, file: File) -> Iterator[Plain]:
    with backup.read(file) as source, gzip.GzipFile(fileobj=source, mode="rb") as lines:
        yield from map(json.loads, lines)


def _is_deployment(body: Object) -> bool:
    return bool(body["kind"] == MODEL_DEPLOYMENT.kind)


def _is_approval(body: Object) -> bool:
    return bool(body["kind"] == MODEL_APPROVAL.kind)


def _read_origin(body: Object) -> str:
    return str(annotations_of(body).get(RESTORED_ANNOTATION, ""))


def _read_objects(cluster: KubernetesClient, namespaces: Sequence[str]) -> Iterator[Plain]:
    """Yield the objects to back up, owners first, from the given namespaces or from all.

    Raises:
        BackupError: A restore is in progress.
        ClusterError: An object cannot be read.
    """
    places = tuple(dict.fromkeys(namespaces)) or ("",)
    secrets: set[tuple[str, str]] = set()
    yield from _read_governance(cluster, places)
    for body in _list(cluster, MODEL_DEPLOYMENT, places):
        if is_restoring(body):
            raise BackupError(
                f"ModelDeployment {format_name(body)} is being restored",
                hint="finish the restore first",
                code="RestoreInProgress",
            )
        if (tokens := body["spec"].get("access", {}).get("tokens")) is not None:
            secrets.add((namespace_of(body), TokenSource.model_validate(tokens).secret_name))
        yield body
    found = (cluster.get(SECRET, *key) for key in sorted(secrets))
    yield from (dict(secret) for secret in found if secret is not None)
    yield from _list(cluster, CLUSTER_GATE_TEMPLATE, ("",))
    for kind in (GATE_TEMPLATE, *RECORDS):
        yield from _list(cluster, kind, places)


def _read_governance(cluster: KubernetesClient, places: Sequence[str]) -> Iterator[Plain]:
    """Yield the policies that govern the namespaces, then their attestations and approvals."""
    # A cluster that is backed up before its upgrade lacks the CRDs.
    with suppress(KindNotInstalledError, NotFoundError):
        for body in _list(cluster, GOVERNANCE_POLICY, ("",)):
            if any(not place or governs(body, place) for place in places):
                yield body
        for kind in (MODEL_ATTESTATION, MODEL_APPROVAL):
            yield from _list(cluster, kind, places)


def governs(policy: Object, namespace: str) -> bool:
    """Return whether a GovernancePolicy matches a namespace."""
    return PolicySpec(namespaces=policy["spec"]["namespaces"]).matches(namespace)


def format_name(body: Object) -> str:
    """Return `NAMESPACE/NAME`, or only the name for a cluster-scoped object."""
    return "/".join(filter(None, (namespace_of(body), name_of(body))))


def send(
    cluster: KubernetesClient,
    request: RequestInfo,
    query: Mapping[str, str],
    body: Plain | None = None,
) -> Plain:
    """Send a GET, or a POST if there is a body, with parameters that the client does not expose."""
    method = "GET" if body is None else "POST"
    answer = cluster.request(method, build_path(request), query=query, body=body)
    if answer.code >= HTTPStatus.MULTIPLE_CHOICES:
        raise error_from_response(request, answer.code, answer.headers, answer.body, ROLE)
    return dict(json.loads(answer.body))


def _list(cluster: KubernetesClient, kind: Kind, namespaces: Sequence[str]) -> Iterator[Plain]:
    """Yield objects in name order, so that a RolloutRun precedes its pages."""
    for namespace in namespaces:
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        query = {"limit": str(PAGE_SIZE)}
        while True:
            page = send(cluster, request, query)
            yield from (body for body in page["items"] if not is_deleted(body))
            if not page["metadata"].get("continue"):
                break
            query["continue"] = page["metadata"]["continue"]


def build_deployment_status(saved: Mapping[str, Any], backup: str, now: str) -> Plain:
    """Return a status that routes all traffic to a fully rolled-out revision, or {} if none.

    A backup does not show how a rollout continued, and its candidate may have been rolled back
    since. An unfinished rollout is therefore restored as a rollback in progress, which the operator
    completes.
    """
    if not saved.get("stable"):
        return {}
    status = {key: saved[key] for key in _MEMORY if key in saved}
    traffic = saved.get("traffic", {})
    status["traffic"] = {key: traffic[key] for key in ("epoch", "peakWeight") if key in traffic}
    phase = saved["pause"]["phase"] if saved.get("pause") else saved["phase"]
    if phase in TRIAL_PHASES and saved.get("goingBack"):  # an Undo needs no evidence
        return status | {"phase": Phase.PREPARING.value, "since": now}
    if phase in TRIAL_PHASES:
        cause = DURING_ROLLOUT.format(backup=backup)
        return _roll_back(status, Outcome.ROLLED_BACK, cause, now)
    if phase == Phase.BAKING:
        status["stable"], status["candidate"] = status.pop("previous"), status["stable"]
        status["history"] = status.get("history", [])[:-1]
        status.pop("undoTarget", None)
        if earlier := saved.get("earlierUndoTarget"):
            status["undoTarget"] = earlier
        cause = DURING_BAKE.format(backup=backup)
        return _roll_back(status, Outcome.UNDONE, cause, now)
    return status


def build_training_status(saved: Mapping[str, Any], backup: str, now: str) -> Plain:
    """Return a status that starts or resumes no run. The monitor skips restored pending runs."""
    if saved.get("state") == TrainingState.RUNNING:
        message = f"it was running when backup {backup} was made"
        ended = {"state": TrainingState.INTERRUPTED.value, "message": message, "finishedAt": now}
        return {**saved, **ended}
    if saved.get("state") == TrainingState.STARTING:
        return {**saved, "state": TrainingState.PENDING.value}
    return dict(saved)


def _roll_back(status: Plain, outcome: Outcome, cause: str, now: str) -> Plain:
    status.pop("decided", None)
    status["code"] = RESTORED_CODE
    retreat = {"outcome": outcome.value, "cause": cause, "code": RESTORED_CODE}
    phase = Phase.ROLLING_BACK.value
    return status | {"phase": phase, "since": now, "message": cause, "retreat": retreat}
