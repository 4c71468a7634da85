"""Runs the stages of the training pipeline in this process, without Kubeflow or a registry."""

from pathlib import Path
from typing import Any

import pandas as pd
from sluice_components.errors import ProjectError
from sluice_components.evaluate.stage import evaluate_plain
from sluice_components.ingest.stage import ingest_plain
from sluice_components.package.stage import package_plain
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_components.refit.stage import refit_plain
from sluice_components.split.stage import split_plain
from sluice_components.train.stage import train_plain
from sluice_components.validate.stage import validate_plain
from sluice_package.package import ModelPackage
from sluice_pipelines.arguments import build_arguments

FILES = ("raw", "clean", "train", "holdout", "model", "evaluation", "report", "verdict", "package")


def build_project(rows: pd.DataFrame, target: str, /, **sections: Any) -> Project:
    """Return a project that learns the target from the float columns of `rows.csv`."""
    types = {"f": "float", "i": "integer", "M": "timestamp", "O": "string"}
    kind = "Ridge" if rows[target].dtype.kind == "f" else "LogisticRegression"
    defaults = {
        "name": "rows",
        "source": {"path": "rows.csv"},
        "schema": [{"name": name, "type": types[rows[name].dtype.kind]} for name in rows],
        "target": {"column": target},
        "features": {"numeric": [name for name in rows.select_dtypes(float) if name != target]},
        "split": {"method": "random", "holdout": 0.25},
        "estimator": {"class": f"sklearn.linear_model.{kind}"},
    }
    return Project.model_validate(defaults | sections)


def list_problems(project: Project, folder: Path):
    """Return the problems that loading the project from a file reports."""
    file = folder / "sluice.yaml"
    file.write_text(project.model_dump_json(by_alias=True, exclude_unset=True))
    try:
        load_project(file)
    except ProjectError as error:
        return error.problems
    return ()


def fit_model(project: Project, folder: Path) -> tuple[dict[str, Any], dict[str, Any]]:
    """Run the stages up to `train`, and return the results of the first and the last."""
    arguments, paths = build_arguments(project), {name: str(folder / name) for name in FILES}
    raw = ingest_plain(str(folder), **arguments.ingest, raw=paths["raw"])
    unused = (str(folder / "quarantine"), str(folder / "page"))
    validate_plain(paths["raw"], arguments.validate["schema"], paths["clean"], *unused, 0.5)
    split_plain(paths["clean"], arguments.plan, paths["train"], paths["holdout"])
    return raw, train_plain(paths["train"], arguments.train, paths["model"])


def run_stages(
    project: Project,
    rows: pd.DataFrame | None,
    folder: Path,
    champion: ModelPackage | None = None,
    **more: Any,
) -> ModelPackage:
    """Train on the rows, or else on the existing source. Each output is a file in the folder."""
    folder.mkdir(exist_ok=True)
    if rows is not None:
        rows.to_csv(folder / project.source.path, index=False)
    arguments, paths = build_arguments(project), {name: str(folder / name) for name in FILES}
    raw, facts = fit_model(project, folder)
    evaluate_plain(
        paths,
        arguments.demands,
        facts["training_digest"],
        f"{champion.folder}#{champion.digest}" if champion else "",
        project.name,
        facts.get("interval"),
        selection=facts.get("selection"),
        tuned=facts.get("threshold"),
        split=arguments.plan,
        **more,
    )
    if project.refit:
        paths |= {"model": str(folder / "final"), "rows": str(folder / "rows")}
        facts = refit_plain(paths, arguments.plan, arguments.train, facts)
        paths["train"] = paths["rows"]
    origin = {"raw_digest": raw["digest"], "spellings": raw.get("spellings", "")}
    package_plain(paths, arguments.project, origin, facts["warnings"], tuned=facts.get("threshold"))
    return ModelPackage.open(paths["package"])
