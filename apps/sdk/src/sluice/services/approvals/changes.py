"""Describes what an approval would permit besides the model: other settings, or a trade-off."""

import json
from collections.abc import Sequence

from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance.settings import get_settings_status, list_changes, select_settings
from sluice_kube.resources import Object

from sluice.services.rollouts.gate_line import describe_gate


def describe_changes(body: Object, spec: Spec) -> dict[str, str]:
    """Return how the settings of a resolved spec differ from those of stable, by field."""
    settings = get_settings_status(body)
    stored = {one["revision"]: one["values"] for one in settings.get("revisions", ())}
    if settings.get("stable") not in stored:
        return {}
    old, new = json.loads(stored[settings["stable"]]), select_settings(spec.to_dict())
    changes: dict[str, str] = {}
    for path in list_changes(old, new):
        before, after = old.get(path), new.get(path)
        if path == "gates":
            before, after = ({gate["name"]: gate for gate in one or ()} for one in (before, after))
        changes |= _compare(path, before, after)
    return changes


def _compare(path: str, old: object, new: object) -> dict[str, str]:
    if old == new:
        return {}
    if isinstance(old, dict) and isinstance(new, dict):
        parts = (_compare(f"{path}.{key}", old.get(key), new.get(key)) for key in old | new)
        return {key: text for part in parts for key, text in part.items()}
    if path.count(".") == 1 and path.startswith("gates."):
        return {path: "added" if new else "removed"}
    if path == "strategy.steps":
        return {path: "changed; see the rollout policy"}
    before, after = (
        "unset" if one is None else json.dumps(one, ensure_ascii=False) for one in (old, new)
    )
    return {path: f"from {before} to {after}"}


def describe_trade_offs(body: Object, findings: Sequence[str]) -> tuple[str, ...]:
    """Return what the gates have found."""
    status = body["status"]
    texts = {
        f"{one['name']}/{one.get('concern')}": f"gate {one['name']}: {describe_gate(one).text}"
        for one in status.get("gates", ())
    }
    texts["VerdictOverturned"] = status.get("followUp", {}).get("overturned", "")
    return tuple(texts.get(one) or f"{one}, found in an earlier attempt" for one in findings)
