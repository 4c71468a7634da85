"""The state directory of local mode. See docs/internals/architecture.md."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from sluice_core.errors import DamagedError, SpecError
from sluice_core.user import find_user
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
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
    name_of,
)
from sluice_package.atomic_write import write_text_atomically
from sluice_package.private_folder import make_private

from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.kube.folder import FolderApiServer

if TYPE_CHECKING:
    from sluice_core.api.gate_templates import Template, Templates
    from sluice_core.api.governance import GovernancePolicy
    from sluice_core.api.v1alpha1 import ModelDeployment, Spec, TemplateKind
    from sluice_core.types import Action, ActionVerb

    from sluice_operator.rollout.replay import ReplayedDecision
    from sluice_operator.rollout.status import Status

NAMESPACE = "default"
"""The namespace of all objects in local mode."""
TEMPLATES = {one.kind: one for one in (GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE)}
KINDS = (
    *(MODEL_DEPLOYMENT, ROLLOUT_ACTION, ROLLOUT_RUN, *TEMPLATES.values()),
    *(MODEL_MONITOR, INCIDENT, TRAINING_RUN),
    *(GOVERNANCE_POLICY, MODEL_APPROVAL, MODEL_ATTESTATION),
)
PENDING_AUDIT = "audit-pending"
"""The folder of events that commands could not add to the audit log yet."""
REJECTED = "rejected"
"""The folder with the packages that each deployment has rolled back; see `rejected_packages`."""
DIGESTS = "digests"
"""The folder in which earlier releases kept each revision's digest; see `migration`."""
RETENTION = "retention-days"
"""The file with the ledger's retention period. Without it, predictions are never deleted."""
MAX_RETENTION_DAYS = 3650
KNOWN_FILES = (
    *("audit", "secrets"),
    *("objects", "runs", "spool", "logs", "envoy", "servers", "lock", "looked", "endpoint.json"),
    *("ledger.db*", "earlier", "deployments", "templates", "actions", "status", "view", "tokens"),
    *("features.db*", "receivers.yaml", PENDING_AUDIT, "stage.key*", RETENTION, DIGESTS),
    *(REJECTED, "archive.json", "archive*.lock"),
)
"""All entries of a state directory, including those of earlier versions."""
MAX_FINISHED_ACTIONS = 100
"""The number of completed RolloutActions that are kept as an audit trail."""


@dataclass(frozen=True, kw_only=True)
class Home:
    """The state directory: its file paths and the objects stored in it."""

    root: Path

    @property
    def ledger_url(self) -> str:
        """The URL of the ledger, which joins predictions and labels."""
        return f"sqlite:///{self.root.resolve() / 'ledger.db'}"

    @property
    def endpoint(self) -> Path:
        """The file that records where a running installation listens."""
        return self.root / "endpoint.json"

    def read_endpoint(self) -> dict[str, Any]:
        """Return the content of `endpoint`, or nothing if it is missing or a crash damaged it."""
        try:
            return dict(read_json(self.endpoint) or {})
        except (ValueError, TypeError):
            return {}

    @property
    def stage_key(self) -> Path:
        """The private key that signs the results of rollouts, if this installation is a stage."""
        return self.root / "stage.key"

    def locate_tokens(self, secret: str, key: str) -> Path:
        """Return the path of the token file that corresponds to a key of a Secret."""
        return self.root / "tokens" / secret / key

    @cached_property
    def objects(self) -> FolderApiServer:
        """The object store, which holds the same kinds of objects as a cluster."""
        return FolderApiServer(self.root / "objects", KINDS)

    @property
    def rollouts(self) -> Rollouts:
        """The interface for inspecting and controlling rollouts."""
        place = f"the local state directory {self.root.absolute()}"
        return Rollouts(cluster=self.objects, namespace=NAMESPACE, place=place)

    def create(self) -> None:
        """Create the directories, accessible only to this user. Safe to call if they exist.

        Raises:
            OSError: The directory cannot be written.
        """
        make_private(self.root, KNOWN_FILES)
        for name in ("objects", "spool", "logs"):
            (self.root / name).mkdir(exist_ok=True)

    def read_retention(self) -> timedelta | None:
        """Return how long the ledger keeps predictions, or None if there is no limit.

        Raises:
            SpecError: The file does not hold a valid period.
        """
        try:
            days = (self.root / RETENTION).read_text(errors="replace").strip()
        except FileNotFoundError:
            return None
        if not (re.fullmatch("[0-9]{1,4}", days) and 1 <= int(days) <= MAX_RETENTION_DAYS):
            raise SpecError(
                f"{self.root / RETENTION}: expected a number of days",
                hint="set it with `sluice ledger retention DAYS`",
                code="InvalidRetention",
            )
        return timedelta(days=int(days))

    def write_retention(self, days: int | None) -> None:
        """Store the ledger's retention period. None removes the limit."""
        self.create()
        if days is None:
            (self.root / RETENTION).unlink(missing_ok=True)
        else:
            write_text_atomically(self.root / RETENTION, f"{days}\n")

    def deployments(self) -> tuple[str, ...]:
        """Return the names of all deployments, including terminating and corrupt ones."""
        return tuple(name for _, name in self.objects.keys(MODEL_DEPLOYMENT, NAMESPACE))

    def apply(self, wanted: ModelDeployment) -> None:
        """Store a deployment for the controller to reconcile."""
        self._put(MODEL_DEPLOYMENT, wanted)

    def save_template(self, template: Template) -> None:
        """Store a template. Deployments that reference it use it from their next pass."""
        self._put(TEMPLATES[template.kind], template)

    def save_policy(self, policy: GovernancePolicy) -> None:
        """Store a policy. It applies to all deployments if it matches the namespace `default`."""
        self._put(GOVERNANCE_POLICY, policy)

    def _put(self, kind: Kind, document: ModelDeployment | Template | GovernancePolicy) -> None:
        self.create()
        body = document.to_dict()
        where = {"namespace": NAMESPACE} if kind.namespaced else {}
        self.objects.put(kind, {**body, "metadata": {**body["metadata"], **where}})

    def delete_template(self, kind: TemplateKind, name: str) -> None:
        """Delete a template.

        Raises:
            SpecError: The template does not exist, or a deployment still references it.
        """
        namespace = NAMESPACE if TEMPLATES[kind].namespaced else ""
        if self.objects.get(TEMPLATES[kind], namespace, name) is None:
            known = ", ".join(sorted(one for _, one in self.objects.keys(TEMPLATES[kind])))
            raise SpecError(
                f"{name}: {kind} not found; existing templates: {known or 'none'}",
                code="ObjectNotFound",
            )
        if users := ", ".join(self._deployments_using(kind, name)):
            raise SpecError(
                f"{kind} {name} is still used by {users}",
                hint="remove it from their spec.gateTemplates, or delete those deployments first",
                code="TemplateInUse",
            )
        self.objects.delete(TEMPLATES[kind], namespace, name)

    def _deployments_using(self, kind: TemplateKind, name: str) -> Iterator[str]:
        """Yield the deployments that reference a template, except those being deleted."""
        for deployment in self.deployments():
            refs = () if self.deleted(deployment) else self.wanted(deployment).spec.gate_templates
            if any((ref.kind, ref.name) == (kind, name) for ref in refs):
                yield deployment

    def in_force(self, spec: Spec, fresh: Templates = MappingProxyType({})) -> Spec:
        """Return the effective spec, with templates merged and defaults filled in.

        Args:
            spec: The spec of a deployment.
            fresh: Templates that are applied together with the spec. They take precedence.

        Raises:
            SpecError: A template is missing or corrupt, or the combined gates are invalid.
        """
        from sluice_core.api.gate_templates import index_templates, resolve_spec

        named = {(ref.kind, ref.name) for ref in spec.gate_templates} - fresh.keys()
        kept = (self._template(*one) for one in sorted(named))
        return resolve_spec(spec, {**index_templates(one for one in kept if one), **fresh})

    def _template(self, kind: TemplateKind, name: str) -> Template | None:
        from sluice_core.api.load import parse_template

        from sluice_operator.controller.desired_spec import document_of

        namespace = NAMESPACE if TEMPLATES[kind].namespaced else ""
        body = self.objects.get(TEMPLATES[kind], namespace, name)
        return parse_template(document_of(body)) if body else None

    def delete(self, name: str) -> None:
        """Request the deletion of a deployment. A corrupt one is removed immediately.

        Raises:
            SpecError: There is no such deployment.
        """
        try:
            self.rollouts.find(name)
        except DamagedError:
            self.objects.path(MODEL_DEPLOYMENT, (NAMESPACE, name)).unlink()
        self.objects.delete(MODEL_DEPLOYMENT, NAMESPACE, name)

    def remove_deployment(self, name: str) -> None:
        """Remove a deployment that has no running processes. Its records are kept."""
        self.objects.remove(MODEL_DEPLOYMENT, NAMESPACE, name)

    def deleted(self, name: str) -> bool:
        """Return whether the deployment is being deleted."""
        body = self.objects.get(MODEL_DEPLOYMENT, NAMESPACE, name)
        return body is not None and "deletionTimestamp" in body["metadata"]

    def wanted(self, name: str) -> ModelDeployment:
        """Return the ModelDeployment that was applied under a name.

        Raises:
            SpecError: There is no such deployment.
            DamagedError: Its file is corrupt.
        """
        return self.rollouts.wanted(name)

    def status(self, name: str) -> Status:
        """Return the stored status of a deployment, which is empty for a new one.

        Raises:
            SpecError: There is no such deployment.
            DamagedError: Its file is corrupt. It is never treated as a new deployment.
        """
        return self.rollouts.status(name)

    def ask(
        self,
        name: str,
        verb: ActionVerb,
        revision: str,
        reason: str,
        key: str = "",
        *,
        step: int | None = None,
        holds: tuple[str, ...] | None = None,
    ) -> Action:
        """Submit an action, which the controller executes in its next pass."""
        self.create()
        asked = self.rollouts.ask(
            name, verb, revision, reason, find_user(), key=key, step=step, holds=holds
        )
        answered = [body for body in self.rollouts.actions(name) if body.get("status")]
        for old in answered[:-MAX_FINISHED_ACTIONS]:
            self.objects.delete(ROLLOUT_ACTION, NAMESPACE, name_of(old))
        return asked

    def actions(self, name: str) -> tuple[Action, ...]:
        """Return the pending actions of a deployment, oldest first."""
        from sluice_operator.controller.pending_actions import parse_action

        waiting = (body for body in self.rollouts.actions(name) if not body.get("status"))
        return tuple(parse_action(body) for body in waiting)

    def replay(self, name: str, attempt: int) -> Iterator[ReplayedDecision]:
        """Replay every decision of an attempt from its recorded observations.

        Raises:
            SpecError: The record is corrupt.
            DamagedError: A record file of this deployment is corrupt.
        """
        from sluice_operator.local_mode.legacy_records import read_record

        # listing skips corrupt files, which would make a partial record look complete
        for key in self.objects.keys(ROLLOUT_RUN, NAMESPACE):
            if re.fullmatch(rf"{re.escape(name)}-\d+(-page-\d+)?", key[1]):
                self.objects.get(ROLLOUT_RUN, *key)
        earlier = self.root / "runs" / name / f"{attempt:04d}.jsonl"
        entries = read_record(earlier) if earlier.exists() else ()
        return self.rollouts.replay(name, attempt, entries)


def needs_migration(root: Path) -> bool:
    """Return whether a state directory is from version 0.1 and has not been migrated."""
    return (root / "deployments").is_dir()


def read_json(path: Path) -> Any:
    """Return the parsed JSON of a file, or None if it does not exist."""
    try:
        return json.loads(path.read_text())
    except FileNotFoundError:
        return None
