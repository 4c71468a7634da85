"""The samples that users copy, with other models and with durations that a test can wait for."""

from collections.abc import Mapping
from typing import Any

import yaml

from support.house import ROOT

SAMPLES = ROOT / "manifests" / "samples"
QUICK = {"minDuration": "1s", "maxDuration": "10m"}
_ANALYSIS = {"analysis": {"gates": ["slo"], **QUICK}}
QUICK_STEPS = [{"setWeight": 10}, _ANALYSIS, {"setWeight": 50}, _ANALYSIS]
"""Replaces the default steps, whose durations are fixed."""


def read_documents(sample: str, kind: str) -> list[dict[str, Any]]:
    """Return the objects of one kind in a sample."""
    documents = yaml.load_all((SAMPLES / f"{sample}.yaml").read_text(), yaml.CSafeLoader)
    return [one for one in documents if one["kind"] == kind]


def build_spec(sample: str, uri: str) -> dict[str, Any]:
    """Return the shortened spec of a sample's ModelDeployment, with another model."""
    (deployment,) = read_documents(sample, "ModelDeployment")
    spec: dict[str, Any] = _shorten(deployment["spec"])
    spec["strategy"].setdefault("steps", QUICK_STEPS)
    return spec | {"rollback": {"bake": "2s"}, "model": spec["model"] | {"uri": uri}}


def _shorten(part: Any) -> Any:
    if isinstance(part, list):
        return [_shorten(one) for one in part]
    if not isinstance(part, Mapping):
        return part
    short = QUICK | {"maturity": "10s"}
    quick = {key: short.get(key, _shorten(value)) for key, value in part.items()}
    return quick | ({"pause": {"duration": "1s"}} if "pause" in part else {})
