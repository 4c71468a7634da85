"""Reads training runs from a registry."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pandas as pd
from sluice_components.evaluation_report import (
    ChampionResult,
    CheckState,
    format_metric,
)
from sluice_components.register.checks import read_evaluation
from sluice_package.objective import (
    read_objective,
)
from sluice_package.package import ModelPackage

from sluice._run import Check, Run
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.training.runs import TrainingRun, pick_run, read_runs

_COLUMNS: Final = ("run", "started", "name", "model", "accepted", "rejection", "estimator")
_PARAMETER: Final = "estimator.parameters."


def list_runs(target: Target, workspace: Path, name: str | None) -> pd.DataFrame:
    """Return one row for each run, newest first."""
    runs: list[TrainingRun] = []
    if choose_installation(target).has_registry(workspace):
        with open_registry(target, workspace, None, store=False) as registry:
            runs = read_runs(registry.connect())
    rows = [_to_row(run) for run in runs if name in {None, run.model}]
    return pd.DataFrame(rows) if rows else pd.DataFrame(columns=[*_COLUMNS])


def _to_row(run: TrainingRun) -> dict[str, Any]:
    model = f"models:/{run.model}/{run.version}" if run.version else None
    estimator = run.parameters.get("estimator.class")
    cells = (run.id, run.began, run.model, model, bool(model), _explain(run), estimator)
    parameters = {
        f"params.{name.removeprefix(_PARAMETER)}": value
        for name, value in run.parameters.items()
        if name.startswith(_PARAMETER)
    }
    return dict(zip(_COLUMNS, cells, strict=True)) | _select_metrics(run) | parameters


def _select_metrics(run: TrainingRun) -> dict[str, float]:
    whole = {k: v for k, v in run.metrics.items() if "/" not in k and not k.endswith("_rows")}
    return run.main_metrics | whole


def _explain(run: TrainingRun) -> str:
    return "" if run.version else run.refusals or "its version was deleted or never created"


def read_run(target: Target, workspace: Path, named: str) -> Run:
    """Return the run with this ID prefix, or the run that registered this version."""
    with open_registry(target, workspace, None) as registry:
        found = pick_run(read_runs(registry.connect()), named, target)
        run = Run(
            id=found.id,
            name=found.model,
            metrics=_select_metrics(found),
            estimator=found.parameters.get("estimator.class", ""),
            rejection=_explain(found),
        )
        if not found.version:
            return run
        with registry.open_package(f"models:/{found.model}/{found.version}") as package:
            model = ModelVersion(
                name=found.model, version=int(found.version), digest=package.digest
            )
            model = choose_installation(target).locate_version(model, registry.workspace)
            return add_evaluation(replace(run, _model=model), package)


def add_evaluation(run: Run, package: ModelPackage) -> Run:
    """Complete a run with the evaluation in its package. An imported model has none."""
    if package.is_imported:
        return run
    served = {"objective": read_objective(package)} | (
        {"output_rule": package.contract.rule} if package.contract.threshold else {}
    )
    found = read_evaluation(package).model_copy(update=served)
    checks = [
        Check(name=rule.rule, passed=rule.passed, detail=rule.reason or format_metric(rule.value))
        for rule in found.acceptance
    ]
    if (champion := found.champion).standing is not ChampionResult.NOT_ASKED:
        checks.append(Check(name="champion", passed=champion.passed, detail=champion.describe()))
    checks += [
        Check(
            name=one.name,
            passed=one.state is not CheckState.FAILED,
            detail=one.reason,
            is_warning=one.state is CheckState.WARNING,
        )
        for one in found.checks
    ]
    section = package.lineage["parameters"]["values"]["estimator"]
    dropped = found.selection.dropped if found.selection else ()
    return replace(
        run,
        estimator=section.get("class") or section["function"]["function"],
        baseline=found.baseline.metrics if found.baseline else {},
        checks=tuple(checks),
        warnings=found.warnings,
        notes=(*found.notes, *(f"{name}: dropped as uninformative" for name in dropped)),
    )
