"""Revision names, which change if and only if the model changes."""

import hashlib

from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Revision


def build_revision(deployment: str, spec: Spec) -> Revision:
    """Return the revision that the spec describes."""
    model = spec.model
    identity = "\n".join((model.uri, model.digest, *model.requirements))
    short = hashlib.sha256(identity.encode()).hexdigest()[:8]
    return Revision(
        name=f"{deployment}-{short}",
        uri=model.uri,
        digest=model.digest,
        requirements=model.requirements,
    )


def run_name(deployment: str, attempt: int) -> str:
    """Return the name of an attempt's RolloutRun."""
    return f"{deployment}-{attempt}"
