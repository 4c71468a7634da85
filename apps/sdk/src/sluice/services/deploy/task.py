"""Deploys a model once for each idempotency key, and waits for the verdict in another process."""

import json
import math
import time
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_base.masking import hide_passwords
from sluice_core.api.server import get_model_uri
from sluice_core.phase import Outcome
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.registry.uri import format_version, parse_alias

from sluice.errors import RolloutError, WaitTimeoutError
from sluice.services.idempotency import digest_key
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waiting import (
    Model,
    find_desired,
    find_first_attempt,
    find_last_ended,
    wait_for_model,
)

if TYPE_CHECKING:
    from sluice.services.deploy.release import DeployRequest

ANNOTATION: Final = "sluice.dev/idempotency-keys"
"""Maps the latest keys to what they deployed. It is written together with the spec."""
_KEPT_KEYS: Final = 20
_REPORT_SECONDS: Final = 300.0
"""How often a long wait repeats the state of the rollout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployedModel:
    """One exact model in a deployment."""

    deployment: str
    model: str
    digest: str
    first_attempt: int
    """Attempts with a lower number belong to an earlier rollout of the same model."""


def deploy_once(
    target: Target, workspace: Path, request: "DeployRequest", key: str
) -> DeployedModel:
    """Deploy a model, unless a call with this key did, because another may have replaced it."""
    from sluice.services.deploy.release import choose_name, deploy_model  # noqa: PLC0415 - slow to import

    name, rollouts = choose_name(request), open_rollouts(target)
    key = digest_key(key and (key, str(request.model)))
    body = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name) or {}
    if known := _read_keys(body).get(key):
        inform(f"{name}: an earlier try has already deployed {hide_passwords(known['model'])}")
        choose_installation(target).ensure_running(workspace)
        return DeployedModel(**known)
    writes: list[DeployedModel] = []

    def annotate(body: Object, model: Model) -> dict[str, str]:
        first = find_first_attempt(body, model)
        writes.append(
            DeployedModel(
                deployment=name, model=model.uri, digest=model.digest, first_attempt=first
            )
        )
        kept = [*_read_keys(body).items(), (key, asdict(writes[-1]))][-_KEPT_KEYS:]
        return {ANNOTATION: json.dumps(dict(kept))} if key else {}

    is_from_run = not isinstance(request.model, str)
    deploy_model(target, workspace, replace(request, annotate=annotate, is_from_run=is_from_run))
    inform(f"{name}: deployed {hide_passwords(writes[-1].model)}")
    return writes[-1]


def _read_keys(body: Object) -> dict[str, Any]:
    with suppress(KeyError, TypeError, ValueError):
        return dict(json.loads(body["metadata"]["annotations"][ANNOTATION]))
    return {}


def wait_for_verdict(
    target: Target, workspace: Path, deployed: DeployedModel, timeout: float | None, *, bake: bool
) -> dict[str, Any]:
    """Wait for a promotion and describe it, even if a later model has replaced this one since.

    Raises:
        RolloutError: The model was rolled back, or superseded before its promotion.
        WaitTimeoutError: The timeout expired.
    """
    model = Model(uri=deployed.model, digest=deployed.digest, first_attempt=deployed.first_attempt)
    deadline = time.monotonic() + (math.inf if timeout is None else timeout)
    while True:
        left = max(0.0, deadline - time.monotonic())
        try:
            limit = min(left, _REPORT_SECONDS)
            wait_for_model(target, deployed.deployment, model, limit, bake=bake)
        except WaitTimeoutError:
            _require_alias(target, workspace, deployed.deployment, model)
            if left > _REPORT_SECONDS:
                continue
            raise WaitTimeoutError(
                f"{deployed.deployment}: {hide_passwords(model.uri)} has no verdict after"
                f" {timeout:g} seconds; the rollout continues, and the task's log has its state",
                code="RolloutTimeout",
            ) from None
        except RolloutError as error:
            if error.code != "Superseded" or not _was_promoted(target, deployed, model):
                raise
        return _describe_promotion(open_rollouts(target).find(deployed.deployment), deployed, model)


def _was_promoted(target: Target, deployed: DeployedModel, model: Model) -> bool:
    body = open_rollouts(target).find(deployed.deployment)
    past = find_last_ended(body, model)
    return past.get("outcome") == Outcome.PROMOTED and past["number"] >= deployed.first_attempt


def _require_alias(target: Target, workspace: Path, name: str, model: Model) -> None:
    """Fail if an alias moved on before the controller read it, so that no attempt will start."""
    body = open_rollouts(target).find(name)
    alias, desired = get_model_uri(body["spec"]["model"]), find_desired(body)
    if not parse_alias(alias) or (desired and desired.uri == model.uri):
        return
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import

    with open_registry(target, workspace, None, store=False) as registry:
        found = registry.find_version(alias)
    if (uri := format_version(found.name, found.version)) != model.uri:
        raise RolloutError(
            f"{name}: {model.uri} was superseded, because {alias} now refers to {uri}",
            code="Superseded",
        )


def _describe_promotion(body: Object, deployed: DeployedModel, model: Model) -> dict[str, Any]:
    past, stable = find_last_ended(body, model), body["status"].get("stable")
    return {
        "deployment": deployed.deployment,
        "model": hide_passwords(model.uri),
        "revision": past.get("revision", stable)["name"],
        "attempt": past.get("number"),
        "reason": past.get("cause", ""),
        "is_stable": model.matches(stable),
    }
