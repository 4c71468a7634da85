"""Reads and controls rollouts, in the same way for a cluster and a local folder."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING
from uuid import uuid4

from sluice_core.errors import SpecError
from sluice_core.phase import ActionVerb, Phase
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    Object,
    name_of,
    resource_version,
    status_of,
)

if TYPE_CHECKING:
    from sluice_core.api.rolloutaction import ActionStatus
    from sluice_core.api.v1alpha1 import ModelDeployment, Spec
    from sluice_core.types import Action

    from sluice_operator.rollout.replay import Entry, ReplayedDecision
    from sluice_operator.rollout.status import Status


def choose_revision(status: Status, spec: Spec | None, verb: ActionVerb) -> str:
    """Return the revision that an action would target, or "" if none is running."""
    from sluice_operator.rollout.revision import build_revision
    from sluice_operator.rollout.rules.rejections import is_rejected

    if verb is ActionVerb.RETRY and status.rejected:
        wanted = build_revision(status.deployment, spec) if spec else None
        return wanted.name if wanted and is_rejected(status, wanted) else status.rejected[-1]
    judged = status.judged_revision or status.candidate or status.stable
    # A candidate that is being promoted may be stable by the time that the action is processed.
    is_promoting = status.phase is Phase.PROMOTING and not status.going_back
    revision = status.stable if verb is ActionVerb.UNDO and not is_promoting else judged
    return revision.name if revision else ""


@dataclass(frozen=True, kw_only=True)
class Rollouts:
    """The ModelDeployments of one namespace."""

    cluster: KubernetesApi
    namespace: str
    place: str = ""
    """Where the deployments are stored, as named in messages. Defaults to the namespace."""
    advice_if_empty: str = ""
    """The next step to suggest when a lookup fails and there are no deployments at all."""

    def names(self) -> tuple[str, ...]:
        """Return the names of all deployments, including those being deleted."""
        return tuple(name_of(body) for body in self.cluster.list(MODEL_DEPLOYMENT, self.namespace))

    def find(self, name: str) -> Object:
        """Return the object of a deployment.

        Raises:
            SpecError: The deployment does not exist. The message lists those that do.
        """
        body = self.cluster.get(MODEL_DEPLOYMENT, self.namespace, name)
        if body is None:
            known = ", ".join(self.names())
            place = self.place or f"namespace {self.namespace}"
            raise SpecError(
                f"{name}: deployment not found in {place}; existing deployments: {known or 'none'}",
                hint="" if known else self.advice_if_empty,
                code="DeploymentNotFound",
                params={"deployment": name},
            )
        return body

    def wanted(self, name: str) -> ModelDeployment:
        """Return the ModelDeployment that was applied under a name.

        Raises:
            SpecError: The deployment does not exist or is invalid.
        """
        from sluice_core.api.load import parse

        from sluice_operator.controller.desired_spec import document_of

        return parse(document_of(self.find(name)))

    def status(self, name: str) -> Status:
        """Return a deployment's saved status and evidence. A new deployment's status is empty.

        Raises:
            SpecError: The deployment does not exist.
            StatusFormatError: Its status is damaged.
        """
        from sluice_operator.controller.restore import restore_state

        return restore_state(self.cluster, self.find(name)).status

    def revision_for(self, name: str, verb: ActionVerb) -> str:
        """Return the revision that an action would currently target.

        Raises:
            SpecError: No revision is running yet.
        """
        from sluice_operator.controller.restore import parse_status

        status = parse_status(self.find(name))
        spec = self.wanted(name).spec if verb is ActionVerb.RETRY and status.rejected else None
        named = choose_revision(status, spec, verb)
        if not named:
            word = {ActionVerb.PROMOTE_FULL: "promote", ActionVerb.SKIP_STEP: "skip"}.get(
                verb, verb
            )
            raise SpecError(
                f"{name}: no revision is running yet, so there is nothing to {word.lower()}",
                code="NoRevision",
            )
        return named

    def ask(
        self,
        name: str,
        verb: ActionVerb,
        revision: str,
        reason: str,
        by: str,
        *,
        key: str = "",
        step: int | None = None,
        holds: tuple[str, ...] | None = None,
    ) -> Action:
        """Create a RolloutAction. It is executed only if the revision is still present.

        Raises:
            AlreadyExistsError: An action with the name `key` exists. The default name is random.
        """
        from sluice_operator.controller.pending_actions import parse_action

        spec = {
            "target": name,
            "revision": revision,
            "verb": verb.value,
            "by": by,
            "reason": reason,
            **({"step": step} if step else {}),
            **({} if holds is None else {"holds": list(holds)}),
        }
        metadata = {"name": key or f"{name}-{uuid4().hex[:10]}", "namespace": self.namespace}
        document = {"apiVersion": ROLLOUT_ACTION.api_version, "kind": ROLLOUT_ACTION.kind}
        body = {**document, "metadata": metadata, "spec": spec}
        return parse_action(self.cluster.create(ROLLOUT_ACTION, body))

    def actions(self, name: str) -> tuple[Object, ...]:
        """Return all RolloutActions of a deployment, oldest first."""
        found = self.cluster.list(ROLLOUT_ACTION, self.namespace)
        mine = (body for body in found if body["spec"]["target"] == name)
        return tuple(sorted(mine, key=resource_version))

    def result_of(self, name: str, action: Action) -> ActionStatus:
        """Return the result of an action. It has no state until the controller processes it."""
        from sluice_core.api.rolloutaction import ActionStatus

        for body in self.actions(name):
            if action.id.endswith(f".{body['metadata']['uid']}"):
                return ActionStatus.model_validate(status_of(body))
        return ActionStatus()

    def runs(self, name: str) -> list[Object]:
        """Return all RolloutRuns and journal pages of a deployment, even a deleted one."""
        selector = f"{DEPLOYMENT_LABEL}={name}"
        return list(self.cluster.list(ROLLOUT_RUN, self.namespace, selector=selector))

    def replay(
        self, name: str, attempt: int, earlier: Iterable[Entry] = ()
    ) -> Iterator[ReplayedDecision]:
        """Replay every decision of an attempt from its recorded observations.

        Args:
            name: The name of the deployment.
            attempt: The number of the attempt.
            earlier: Entries of the same attempt that are stored elsewhere.

        Raises:
            JournalError: A journal is damaged.
        """
        from sluice_operator.controller.journal import entries_of
        from sluice_operator.controller.portable_replay import replay_portably

        mine = [run for run in self.runs(name) if run["spec"]["attempt"] == attempt]
        yield from replay_portably(chain(earlier, entries_of(mine)))
