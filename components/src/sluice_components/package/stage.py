"""Builds a model package: saves the model in MLflow's layout, adds metadata and seals it.

The digest depends only on the content. A package contains no timestamps, random IDs or paths, so
the same data, code, parameters and environment always give the same digest.
"""

import contextlib
import importlib
import logging
import pickle
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pandas as pd
import pyarrow.parquet as pq
from pydantic import TypeAdapter
from sluice_base.environment import NO_TELEMETRY, set_defaults
from sluice_package.atomic_write import write_atomically
from sluice_package.compiled import Compilation
from sluice_package.contract import Contract, PredictionInterval
from sluice_package.digest import canonical_json
from sluice_package.layout import (
    COMPILED,
    HISTORY,
    OBJECTIVE,
    ROW_HASHES,
    SEGMENTS,
    SPELLINGS,
    VARIATION,
    VIEWS,
)
from sluice_package.portable.output_rule import NO_RULE, OutputRule
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Schema
from sluice_package.seal import seal
from sluice_package.segments import Segments
from sluice_package.text_baseline import learn_texts
from sluice_package.views import PackagedView, PackagedViews

from sluice_components.compile import compile_model
from sluice_components.dataset import read_frame, summarize_table
from sluice_components.environment import pinned_requirements
from sluice_components.errors import ModelError
from sluice_components.evaluation_report import Evaluation, TunedThreshold, unpack_report
from sluice_components.model_file import ReproduciblePickler, find_code
from sluice_components.model_inputs import EXAMPLE_ROWS, class_text, read_some_rows
from sluice_components.package.baseline import check_baseline, measure_variation
from sluice_components.package.card import build_card
from sluice_components.package.lineage import Origin, build_lineage
from sluice_components.parameter import shorten_names, unpack
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.views import to_microseconds
from sluice_components.reviewed_rows import REPORT_KEY, drop_reviewed, read_review_report
from sluice_components.row_hashes import dump_row_hashes
from sluice_components.row_sample import read_sample
from sluice_components.self_check.stage import write_check
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.spellings import describe_spellings, unpack_facts
from sluice_components.training_rows import dump_training_rows

Plain = dict[str, Any]

FIXED_TIME: Final = "1970-01-01 00:00:00"
"""Replaces MLflow's creation time. The registry records when a version was created."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageInputs:
    """A model and the data that its package is built from."""

    model: Any
    train: pd.DataFrame
    found: Evaluation
    origin: Origin
    warnings: tuple[str, ...] = ()
    holdout: pd.DataFrame | None = None
    """The rows on which the compiled model is verified. Defaults to the training rows."""
    rule: OutputRule | None = None
    """The rule with the threshold that training chose for `model`, if it chose one."""


def package(inputs: PackageInputs, project: Project, to: Path) -> str:
    """Write the package and return its digest. The directory must be absent or empty.

    Raises:
        ModelError: The directory is not empty.
    """
    _require_empty_folder(to)
    seen = _drop_features(project, inputs.found)
    rule = inputs.rule or inputs.found.output_rule
    interval = inputs.found.widened or inputs.found.interval
    contract = build_contract(seen, inputs.model, interval, rule)
    save_model(inputs.model, contract, to)
    lineage = build_lineage(project, inputs.found, inputs.origin, inputs.model)
    if reviewed := read_review_report(inputs.train.attrs):
        lineage["data"][REPORT_KEY] = reviewed.model_dump()
    train = drop_reviewed(inputs.train)  # reviewed rows are a biased sample without times
    rows = select_profiled_columns(train, contract)
    profile = profile_frame(rows, hide_texts(contract.profiled, project.features.text))
    profile = profile.model_copy(update={"answers": inputs.found.answers})
    texts = learn_texts(rows, contract.input, profile)
    reference = Reference.from_profile(contract, profile).with_texts(texts)
    variation = measure_variation(reference, inputs.model, train, project.time)
    variation = variation.model_copy(update={"texts": texts})
    write_atomically(to / VARIATION, variation.model_dump_json().encode())
    write_atomically(to / SPELLINGS, canonical_json(_describe_spellings(project, inputs.origin)))
    _write_findings(inputs.found, to)
    if views := describe_views(seen):
        write_atomically(to / VIEWS, canonical_json(views.model_dump(mode="json")))
    if inputs.found.refit and (hashes := dump_row_hashes(seen, inputs.train)):
        write_atomically(to / ROW_HASHES, hashes)
    for path, content in dump_training_rows(seen, inputs.train).items():
        write_atomically(to / path, content)
    compared = train if inputs.holdout is None else inputs.holdout
    compilation = compile_model(inputs.model, contract, compared, to)
    unchecked = write_check(inputs.model, contract, profile, train, to)
    warnings = (*inputs.found.warnings, *unchecked)
    performance = inputs.found.performance
    if inputs.holdout is not None:
        performance = check_baseline(inputs.found, inputs.model, seen, train, inputs.holdout)
    found = inputs.found.model_copy(update={"performance": performance}).model_dump(
        mode="json",
        exclude={
            "answers": True,
            "history": True,
            "segments": True,
            "objective": True,
            "thresholds": True,
            "refit": {"mean_predictions"},
        },
    )
    return seal(
        to,
        contract=contract,
        profile=profile,
        lineage=lineage,
        metrics={**found, "accepted": inputs.found.accepted},
        card=build_card(
            seen,
            inputs.found.model_copy(update={"output_rule": rule, "warnings": warnings}),
            lineage,
            inputs.warnings,
            compilation,
        ),
    )


def _write_findings(found: Evaluation, to: Path) -> None:
    """Write the parts of the evaluation that have their own files."""
    if found.objective:
        write_atomically(to / OBJECTIVE, found.objective.model_dump_json().encode())
    if found.segments:
        write_atomically(to / SEGMENTS, Segments(columns=found.segments).model_dump_json().encode())
    if found.history:
        content = found.history.model_dump_json(exclude_defaults=True)
        write_atomically(to / HISTORY, content.encode())


def _describe_spellings(project: Project, origin: Origin) -> Plain:
    names = [column.name for column in project.columns]
    formats = dict.fromkeys(names, project.source)
    formats |= {name: join.source for join in project.joins for name in join.names}
    return describe_spellings(project.source, formats, unpack_facts(origin.spellings, names))


def _drop_features(project: Project, found: Evaluation) -> Project:
    """Return the project without the dropped features, which requests do not need."""
    if found.selection is None:
        return project
    features = project.features.without(found.selection.dropped)
    return project.model_copy(update={"features": features})


def save_model(model: Any, contract: Contract, to: Path) -> None:
    """Save the model in MLflow's layout, specifying everything that MLflow would infer.

    Pickle is used because skops, the default, rejects scikit-learn's trees. The manifest is
    verified before anything is unpickled.
    """
    # disable telemetry, which must happen before the import
    set_defaults(NO_TELEMETRY)
    import mlflow.sklearn  # noqa: PLC0415
    from mlflow.models import Model  # noqa: PLC0415

    from sluice_components.package.signature import build_signature  # noqa: PLC0415

    logging.getLogger("mlflow.sklearn").setLevel(logging.ERROR)  # warns about pickle
    logging.getLogger("mlflow.utils.environment").setLevel(logging.ERROR)  # warns about missing pip
    described = Model(utc_time_created=FIXED_TIME, model_uuid=None)
    with _write_code(model) as files, _skip_requirement_check():
        mlflow.sklearn.save_model(
            model,
            str(to),
            mlflow_model=described,
            serialization_format=mlflow.sklearn.SERIALIZATION_FORMAT_PICKLE,
            signature=build_signature(contract, getattr(model, "classes_", None)),
            pip_requirements=list(pinned_requirements(model)),
            code_paths=files or None,
        )
    # The bytes of MLflow's pickle, and the size that it records, depend on the process's history.
    with (to / described.flavors["sklearn"]["pickled_model"]).open("wb") as file:
        ReproduciblePickler(file, pickle.DEFAULT_PROTOCOL).dump(model)
    described.model_size_bytes = None
    described.save(str(to / "MLmodel"))


@contextlib.contextmanager
def _skip_requirement_check() -> Iterator[None]:
    """Keep MLflow from scanning all installed packages to check pins that were just read from them.

    The scan takes longer than the rest of this step, and its only result is a warning.
    """
    module: Any = importlib.import_module("mlflow.utils.environment")
    check = module.warn_dependency_requirement_mismatches
    module.warn_dependency_requirement_mismatches = lambda _: None
    try:
        yield
    finally:
        module.warn_dependency_requirement_mismatches = check


@contextlib.contextmanager
def _write_code(model: Any) -> Iterator[list[str]]:
    """Write each custom module of the model to a temporary file, and yield the paths."""
    with TemporaryDirectory(prefix="sluice-code-") as folder:
        files = {Path(folder) / f"{name}.py": text for name, text in find_code(model).items()}
        for file, text in files.items():
            file.write_text(text, encoding="utf-8")
        yield [str(file) for file in files]


def build_contract(
    project: Project,
    model: Any,
    interval: PredictionInterval | None = None,
    rule: OutputRule | None = None,
) -> Contract:
    """Build the contract, with the inputs in training order and any classes as texts."""
    columns = {column.name: column for column in project.columns}
    return Contract(
        input=Schema(columns=tuple(columns[name] for name in project.features.names)),
        target=project.target.name,
        classes=tuple(class_text(value) for value in getattr(model, "classes_", ())),
        interval=interval,
        **asdict(rule or NO_RULE),
    )


def hide_texts(schema: Schema, names: Sequence[str]) -> Schema:
    """Mark free-text columns as personal, so that the profile counts but does not store them."""
    columns = (
        c.model_copy(update={"personal": c.personal or c.name in names}) for c in schema.columns
    )
    return Schema(columns=tuple(columns))


def select_profiled_columns(train: pd.DataFrame, contract: Contract) -> pd.DataFrame:
    """Return the training columns to profile: the raw inputs, and the target (classes as text)."""
    inputs = train[[column.name for column in contract.input.columns]]
    if not contract.classes:
        return inputs.assign(**{contract.target: train[contract.target]})
    texts = {value: class_text(value) for value in train[contract.target].unique()}
    return inputs.assign(**{contract.target: train[contract.target].map(texts).astype("str")})


@report_permanent_failure()
def package_plain(
    paths: Mapping[str, str],
    project: Plain,
    origin: Plain,
    warnings: list[str],
    estimator: Plain | None = None,
    *,
    tuned: Plain | None = None,
) -> Plain:
    """Run `package` with plain pipeline arguments.

    Args:
        paths: The inputs `model`, `train`, `evaluation` and optionally `holdout`, and the output
            directory `package`. After a refit, `model` and `train` are the outputs of that step.
        project: The whole project file.
        origin: Fields of `Origin`, except the number of training rows.
        warnings: The warnings that scikit-learn issued during fitting.
        estimator: The estimator chosen by a search, which replaces the project's.
        tuned: This model's automatic threshold as packed by `train` or `refit`, if any.

    Returns:
        The package's digest and name, whether it was accepted, and the compilation result.
    """
    chosen = {"estimator": estimator} if estimator else {}
    wanted = Project.model_validate({**unpack(project), **chosen})
    train = read_frame(paths["train"])
    found = Evaluation.model_validate_json(Path(paths["evaluation"]).read_bytes())
    counts = _count_rows(paths["train"], train, found, wanted)
    inputs = PackageInputs(
        model=pickle.loads(Path(paths["model"]).read_bytes()),  # noqa: S301 - made by `train`
        train=train,
        found=found,
        origin=TypeAdapter(Origin).validate_python(origin | counts),
        warnings=tuple(warnings),
        rule=(unpack_report(TunedThreshold, tuned) or TunedThreshold()).rule,
        holdout=_read_holdout(paths["holdout"], train, found) if "holdout" in paths else None,
    )
    digest = package(inputs, wanted, Path(paths["package"]))
    compilation = Compilation.model_validate_json(Path(paths["package"], COMPILED).read_bytes())
    return {
        "digest": digest,
        "name": wanted.registered_name,
        "accepted": inputs.found.accepted,
        **({"refit_rows": len(train)} if found.refit else {}),
        "engine": compilation.engine,
        "compilation": shorten_names([compilation.describe()])[0],
    }


def _read_holdout(path: str, train: pd.DataFrame, found: Evaluation) -> pd.DataFrame:
    """Read the hold-out, or a sample of a large one."""
    sample, size = read_sample(train.attrs), EXAMPLE_ROWS
    if found.refit and sample:  # `check_baseline` needs the share that it has in the final fit
        size = -(-found.rows * sample.rows // sample.available)
    return read_some_rows(path, size)


def _count_rows(table: str, train: pd.DataFrame, found: Evaluation, project: Project) -> Plain:
    """Return the fields of `Origin` that describe the rows of each fit."""
    sample, rows = read_sample(train.attrs), len(train)
    if found.refit is None:
        return {"training_rows": rows}
    if sample is not None:
        rows += sample.available - sample.rows
    if rows < found.refit.evaluated_rows + found.rows and not project.filters_training_rows:
        raise ModelError(
            "the project has `refit: true`, but the training rows do not include the hold-out",
            hint="pass the outputs of the step `refit` to `package`",
            code="MissingRefit",
        )
    summary = summarize_table(pq.read_table(table))
    return {"training_rows": found.refit.evaluated_rows, "refit": summary, "refit_sample": sample}


def _require_empty_folder(folder: Path) -> None:
    if folder.exists() and any(folder.iterdir()):
        raise ModelError(
            f"{folder}: the folder is not empty",
            hint="choose an empty folder for the package",
            code="OutputExists",
        )


def describe_views(project: Project) -> PackagedViews | None:
    """Return the views that supply an input of the model, or None if no view does.

    The package records them, so that a changed feature changes its digest.
    """
    views, keys = [], set[str]()
    for view, spec in zip(project.views, project.view_specs, strict=True):
        if used := tuple(name for name in view.names if name in project.features.names):
            keys.update(view.keys)
            packaged = PackagedView(
                name=view.name,
                digest=spec.digest,
                spec=spec.model_dump(mode="json", exclude_defaults=True),
                source=as_parameter(view.source),
                features=used,
                max_lag=to_microseconds(view.max_lag),
                default_lag=None if view.max_lag else spec.default_lag,
            )
            views.append(packaged)
    if not views:
        return None
    return PackagedViews(
        views=tuple(views),
        keys=tuple(column for column in project.columns if column.name in keys),
        time=next((column for column in project.columns if column.name == project.time), None),
    )
