"""Copies a user's project and deployment, without the parts that would reach beyond a history."""

from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import yaml
from sluice_components.ingest.source_file import join_address
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.metrics import ServingMetric
from sluice_components.project.source import Source
from sluice_core.api.load import parse
from sluice_core.api.metric import Metric
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.errors import SpecError

from sluice.services.rehearse.history.installation import METRICS
from sluice.services.rehearse.policy import Policy

CELL_KEYS: Final = {"decimal", "thousands", "dates", "last_year", "missing", "timezone"}
"""The keys of a source that still apply after its rows are written as Parquet."""
TABLE: Final = "rows.parquet"
_PLAYED: Final = METRICS - {Metric.BUSINESS_KPI, Metric.FEATURE_SKEW}
_NOT_SIMULATED: Final = (
    *("backend", "access", "stream", "notifications", "governance", "autoscaling"),
    *("gateTemplates", "recording", "suspend"),
)


def copy_project(project: Project, base: Path, history: Source, file: Path) -> None:
    """Write a project that trains on `TABLE` beside it."""
    document = as_parameter(project)
    for other in (*document.get("joins", ()), *document.get("views", ())):
        if other["source"] == document["source"]:
            other["source"] = as_parameter(history)
        elif "query" not in other["source"] or "://" not in other["source"]["path"]:
            other["source"]["path"] = join_address(base.absolute(), other["source"]["path"])
    document["source"] = {"path": TABLE} | history.model_dump(
        mode="json", include=CELL_KEYS, exclude_unset=True
    )
    document.get("quality", {}).pop("freshness", None)  # it uses the real clock
    rules = document.get("acceptance", ())
    document["acceptance"] = [one for one in rules if one["metric"] not in {*ServingMetric}]
    if function := project.features.function:
        file.with_name(function.file).write_text(function.source, encoding="utf-8")
        document["features"]["function"] = function.name
    _write(file, document, "reviewed", "serving_test", "engine")


def copy_without_checks(project: Project, file: Path) -> str:
    """Write a project that registers every model that it trains, and return its model URI."""
    name = "always" if project.registered_name != "always" else "ungated"
    document = as_parameter(project) | {"register": {"name": name, "alias": "newest"}}
    _write(file, document, "acceptance", "champion", "checks")
    return f"models:/{name}@newest"


def _write(file: Path, document: dict[str, Any], *omitted: str) -> None:
    kept = {key: value for key, value in document.items() if key not in omitted}
    file.write_text(yaml.safe_dump(kept, sort_keys=False), encoding="utf-8")


def check_views(project: Project, label_delay: timedelta) -> None:
    """Raise `SpecError` if a feature view would show a label before it arrives."""
    target = project.target.column
    for view in project.views:
        used = {*view.latest, *view.where}
        for one in view.aggregates:
            used |= {one.count or "", one.sum or "", one.mean or "", one.min or "", one.max or ""}
            used |= set(one.where)
        if target in used and not view.known_at and (view.delay or timedelta()) < label_delay:
            raise SpecError(
                f"the view {view.name!r} would use {target!r} before its labels arrive",
                hint="set its `delay` to at least the label delay",
                code="ConflictingArguments",
            )


def adapt_deployment(policy: Policy, uri: str, project: Path) -> ModelDeployment:
    """Return a deployment that follows the versions of a project, and backtests on its source.

    Raises:
        SpecError: A gate needs data that a history does not have.
    """
    for gate in (one for one in policy.spec.gates if one.metric not in _PLAYED):
        raise SpecError(
            f"the gate {gate.name} uses {gate.metric}, for which a history has no data",
            hint="rehearse a copy of the deployment without this gate",
            code="UnsupportedMetric",
        )
    document = policy.deployment.to_dict()
    spec = {key: one for key, one in document["spec"].items() if key not in _NOT_SIMULATED}
    if policy.deployment.spec.gate_templates:
        spec["gates"] = policy.spec.to_dict()["gates"]
    spec["model"] = {"uri": uri}
    spec["retraining"] = spec.get("retraining", {}) | {"project": str(project), "cronJob": None}
    for step in spec["strategy"].get("steps", ()):
        for key in ("source", "query", "label", "cronJob"):  # another table has future labels
            step.get("backtest", {}).pop(key, None)
    return parse(document | {"metadata": {"name": policy.deployment.metadata.name}, "spec": spec})
