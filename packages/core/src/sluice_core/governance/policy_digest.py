"""The digest of a rollout policy, to which approvals are bound."""

import hashlib
import json

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance.settings import select_settings, sort_gates


def compute_policy_digest(spec: Spec, *, is_legacy: bool = False) -> str:
    """Return the digest of the fields that decide how a model is judged and what responds.

    The spec must have its templates merged. Defaults are applied here. The legacy digest is that of
    version 0.2.0, which differs only for a spec with a stream or without a monitor.
    """
    bound = sort_gates(select_settings(apply_defaults(spec).to_dict()))
    bound |= {
        "requirements": sorted(spec.model.requirements),
        "purpose": bound.pop("governance.purpose", ""),
        "riskClass": bound.pop("governance.riskClass", ""),
    }
    return hash_json({key: one for key, one in bound.items() if not (is_legacy and "." in key)})


def hash_json(value: object) -> str:
    """Return the digest of a JSON value."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
