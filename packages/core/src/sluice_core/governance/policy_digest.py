"""The digest of a rollout policy, to which approvals are bound."""

import hashlib
import json

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec

UNBOUND_FIELDS = (
    *("model", "governance", "monitor", "retraining", "access", "autoscaling", "stream"),
    *("notifications", "suspend", "progressDeadline", "revisionHistoryLimit"),
)
"""Fields of the spec that can change without a new approval. Any new field is bound by default."""


def compute_policy_digest(spec: Spec) -> str:
    """Return the digest of the fields that decide how a model is judged and what responds.

    The spec must have its templates merged. Defaults are applied here.
    """
    plain = apply_defaults(spec).to_dict()
    bound = {name: value for name, value in plain.items() if name not in UNBOUND_FIELDS}
    bound["gates"].sort(key=lambda gate: gate["name"])
    governance = plain.get("governance", {})
    bound |= {
        "requirements": sorted(spec.model.requirements),
        "purpose": governance.get("purpose", ""),
        "riskClass": governance.get("riskClass", ""),
    }
    text = json.dumps(bound, sort_keys=True, separators=(",", ":"))
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
