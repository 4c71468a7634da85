"""Revision names, which change if and only if the model changes."""

import hashlib
import json

from sluice_core.api.server import Server
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.types import Revision


def build_revision(deployment: str, spec: Spec) -> Revision:
    """Return the revision that the spec describes."""
    model = spec.model
    identity = "\n".join((model.uri, model.digest, *model.requirements))
    if (server := model.server) and server.is_relayed:  # logs name only their version
        identity += json.dumps(
            server.model_dump(mode="json", exclude_defaults=True), sort_keys=True
        )
    short = hashlib.sha256(identity.encode()).hexdigest()[:8]
    return Revision(
        name=f"{deployment}-{short}",
        uri=model.uri,
        digest=model.digest,
        requirements=model.requirements,
        server=server,
    )


def use_revision(spec: Spec, revision: Revision) -> Spec:
    """Return the spec with the model of a revision."""
    fields = {"uri": revision.uri, "digest": revision.digest, "requirements": revision.requirements}
    server = revision.server or Server().model_copy(update={"secret_name": spec.model.secret_name})
    model = spec.model.model_copy(update=fields | dict(server))
    return spec.model_copy(update={"model": model})


def use_baseline(spec: Spec, stable: Revision | None) -> Spec:
    """Return the spec with `model.baseline` as its model, until there is a stable revision."""
    if stable or spec.model.baseline is None or spec.strategy.type is StrategyType.IMMEDIATE:
        return spec
    return spec.model_copy(update={"model": spec.model.first})


def run_name(deployment: str, attempt: int) -> str:
    """Return the name of an attempt's RolloutRun."""
    return f"{deployment}-{attempt}"
