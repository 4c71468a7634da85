"""The digest of a rollout policy, to which approvals are bound."""

import hashlib
import json
from collections.abc import Mapping

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance.fields import FIELDS, GOVERNED_FIELDS, Influence
from sluice_core.governance.settings import normalize_settings, select_settings


def compute_policy_digest(spec: Spec) -> str:
    """Return the digest of the fields that decide how a model is judged and what responds.

    The spec must have its templates merged. Defaults are applied here.
    """
    plain = apply_defaults(spec).to_dict()
    bound = normalize_settings(select_settings(plain))
    bound |= {
        "requirements": sorted(spec.model.requirements),
        "purpose": bound.pop("governance.purpose", ""),
        "riskClass": bound.pop("governance.riskClass", ""),
    }
    if server := spec.model.server:
        bound["server"] = server.model_dump(mode="json", exclude_defaults=True)
    sections = hash_json({key: one for key, one in bound.items() if "." not in key})
    return extend_digest(sections, digest_later_fields(plain))


def digest_later_fields(spec: Mapping[str, object]) -> str:
    """Return the digest of the settings that version 0.2.0 did not cover, or "" if none is set."""
    paths = (one for one in GOVERNED_FIELDS if "." in one and FIELDS[one] is not Influence.SCOPE)
    settings = select_settings(spec, paths)
    return hash_json(settings) if settings else ""


def extend_digest(digest: str, later_fields: str) -> str:
    """Combine a policy digest of version 0.2.0 with the result of `digest_later_fields`."""
    return hash_json([digest, later_fields]) if later_fields else digest


def hash_json(value: object) -> str:
    """Return the digest of a JSON value."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
