"""Turns the fields of the Kubeflow forms, each one line of text, into a validated project."""

import json
import os
import re
import warnings
from collections.abc import Mapping
from dataclasses import dataclass, fields
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import urlsplit

import numpy as np
from sluice_base.masking import hide_passwords
from sluice_base.text import Option, Text, format_part
from sluice_components.draft.infer import infer_project
from sluice_components.errors import ProjectError, SecretError, TargetError, format_path
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.samples import BREAST_CANCER, SAMPLES
from sluice_components.project.config import Project
from sluice_components.project.estimator import Estimator
from sluice_components.project.field_types import require_dns_label
from sluice_components.project.load import load_project
from sluice_components.project.own_code import find_own_code
from sluice_components.project.source import KAFKA_VARIABLES, Source
from sluice_components.project.target import Task
from sluice_components.project.validation import check_estimator, check_task
from sluice_components.project.yaml_document import parse_value, read_document
from sluice_components.train.estimator import build_estimator
from sluice_pipelines.arguments import list_serving_demands

from sluice.services.project import validate_source

_ADDRESS: Final = re.compile(r"([a-z0-9]+://|/)[^\n]*")
_ESTIMATOR_SECTION: Final = re.compile(r"^estimator:.*\n(?: +.*\n)*", re.MULTILINE)
_LONGEST_FILE: Final = 2**20

AUTO: Final = "auto"
SHORT_NAMES: Final = {
    "linear": ("sklearn.linear_model.LogisticRegression", "sklearn.linear_model.Ridge"),
    "random-forest": (
        "sklearn.ensemble.RandomForestClassifier",
        "sklearn.ensemble.RandomForestRegressor",
    ),
    "gradient-boosting": (
        "sklearn.ensemble.HistGradientBoostingClassifier",
        "sklearn.ensemble.HistGradientBoostingRegressor",
    ),
    "lightgbm": ("lightgbm.LGBMClassifier", "lightgbm.LGBMRegressor"),
    "xgboost": ("xgboost.XGBClassifier", "xgboost.XGBRegressor"),
}
"""The classifier and the regressor of each short name."""
_CLASS_NAME: Final = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)+")
_BOOSTERS: Final = ("lightgbm.", "xgboost.")
_TREE_SETTING: Final = re.compile(
    r"learning_rate|n_estimators|num_leaves|gamma|max_(depth|leaves|bin)|subsample"
    r"|(colsample|min_child|reg)_\w+"
)
"""The settings of the boosters whose validity does not depend on the table."""
_TRIAL_ROWS: Final = 40


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingForm:
    """The fields that define the project. `pipelines.py` describes them."""

    source: str = BREAST_CANCER
    source_options: str = ""
    target: str = ""
    model_name: str = ""
    estimator: str = AUTO
    estimator_settings: str = ""
    project_file: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class FormProject:
    """The project that a form describes."""

    project: Project
    text: str
    """The content of its sluice.yaml."""
    base: str
    """The location that relative source paths start at."""
    findings: tuple[str, ...] = ()


def read_form(form: TrainingForm) -> FormProject:
    """Infer the project as `sluice init --from` does, or read it from `project_file`.

    Raises:
        ComponentError: A field is invalid, or the table cannot be read.
    """
    return _read_project_file(form) if form.project_file else _infer(form)


def _infer(form: TrainingForm) -> FormProject:
    source, base = parse_source(form.source, form.source_options), ""
    name, estimator = _choose_name(form.model_name, source), form.estimator or AUTO
    _require_estimator_name(estimator)
    settings = parse_settings(
        "estimator_settings", form.estimator_settings, "max_depth: 5, learning_rate: 0.1"
    )
    if source.is_local:
        path = PurePosixPath(source.path)
        source, base = source.model_copy(update={"path": path.name}), str(path.parent)
    sample = SAMPLES.get(source.path)
    target = form.target or (sample.target if sample else None)
    try:
        draft = infer_project(name, source, base, target)
    except TargetError as error:
        raise TargetError(_name_field(Text("target: {}", error)), code=error.code) from error
    text = draft.text
    project = load_text(text)
    chosen = choose_estimator(project, estimator, settings)
    check_values(chosen, "estimator_settings")
    if chosen != project.estimator:
        text = _ESTIMATOR_SECTION.sub(lambda _: _format_estimator(chosen), text)
        project = load_text(text)
    findings = (*map(_name_field, draft.findings), *([f"data: {sample.credit}"] if sample else []))
    return FormProject(project=project, text=text, base=base, findings=findings)


def _choose_name(given: str, source: Source) -> str:
    """Return the given model name, or one that is derived from the file name of the source."""
    place = urlsplit(source.path)
    stem = PurePosixPath(place.path or place.netloc).name.partition(".")[0]
    derived = re.sub(r"[\s_]+", "-", stem.lower())
    if not given and source.query:
        raise ProjectError("model_name: enter a name for the model", code="InvalidName")
    try:
        return require_dns_label(given or derived)
    except ValueError as error:
        what = f"{given!r} is invalid" if given else f"enter a name, because {stem!r} is invalid"
        raise ProjectError(f"model_name: {what}: {error}", code="InvalidName") from None


def _name_field(message: str) -> str:
    parts = Text("{}", message).parts
    return "".join(
        "the field `target`" if one == Option("--target") else format_part(one) for one in parts
    )


def _format_estimator(estimator: Estimator) -> str:
    parameters = json.dumps(estimator.parameters, ensure_ascii=False).replace("Infinity", ".inf")
    return f"estimator:\n  class: {estimator.class_}\n  parameters: {parameters}\n"


def _read_project_file(form: TrainingForm) -> FormProject:
    for field in fields(form):
        if field.name != "project_file" and getattr(form, field.name) not in {"", field.default}:
            raise ProjectError(
                f"{field.name}: clear this field, because `project_file` defines the whole project",
                code="ConflictingFormFields",
            )
    text, base = form.project_file, ""
    if _ADDRESS.fullmatch(text):
        text, base = _download(text), text.partition("?")[0].rpartition("/")[0]
    elif "\n" not in text and not text.startswith("{"):
        raise ProjectError(
            "project_file: enter the address of a sluice.yaml, such as s3://BUCKET/sluice.yaml, or"
            " its content as JSON; the form removes the line breaks of pasted YAML",
            code="InvalidFormField",
        )
    project = load_text(text)
    for source in () if base else project.sources:
        require_reachable("project_file: source.path", source.path)
    _require_variables(project.variables)
    _require_supported("reviewed", project.reviewed)
    _require_supported("subject", project.has_subjects)
    _require_supported("mask", project.mask)
    _require_supported("pseudonymize", project.pseudonymize)
    _require_supported("serving_test", list_serving_demands(project))
    check_values(project.estimator, "project_file: estimator.parameters")
    return FormProject(project=project, text=text, base=base)


def _download(address: str) -> str:
    files = open_files("", parse_source(address, ""))
    if len(files) > 1 or files[0].size > _LONGEST_FILE:
        raise ProjectError(
            f"project_file: {address} is not a project file",
            hint="enter a table in the field `source`",
            code="InvalidFormField",
        )
    with files[0].open() as stream:
        content = bytes(stream.read())
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise ProjectError(
            f"project_file: {address} is not UTF-8 text",
            hint="save it as UTF-8",
            code="EncodingMismatch",
        ) from error


def load_text(text: str) -> Project:
    """Load the content of a project file, which must not refer to the user's own code."""
    with TemporaryDirectory() as folder:
        file = Path(folder) / "sluice.yaml"
        file.write_text(text, encoding="utf-8")
        features = read_document(file).values.get("features")
        function = features.get("function") if isinstance(features, dict) else None
        _require_supported("features.function", function)
        project = load_project(file)
    for path, code in find_own_code(project):
        _require_supported(format_path(path), code)
    return project


def _require_supported(key: str, value: object) -> None:
    if value:
        raise ProjectError(
            f"project_file: this pipeline does not support `{key}`",
            hint="remove it, or train with `sluice train --cluster`",
            code="UnsupportedInForm",
        )


def parse_settings(field: str, text: str, example: str) -> dict[str, Any]:
    """Parse `KEY: VALUE` pairs that are separated by commas, or a JSON object.

    The fields are strings, because Kubeflow turns every integer in a dictionary into a float.

    Raises:
        ProjectError: The text has another format, or repeats a key.
    """
    mapping = text.strip() if text.lstrip().startswith("{") else f"{{{text}}}"
    try:
        values = parse_value(mapping)
    except ProjectError as error:
        if error.code == "DuplicateKey":
            raise ProjectError(f"{field}: {error}", code=error.code) from None
        values = None
    # YAML reads `C=1` and `C:1` as keys without a value.
    if not isinstance(values, dict) or not all(str(key).isidentifier() for key in values):
        raise ProjectError(
            f"{field}: cannot parse {hide_passwords(text)!r}",
            hint=f"write pairs such as `{example}`, with a space after each colon",
            code="InvalidFormField",
        )
    return values


def parse_source(address: str, options: str) -> Source:
    """Return the source of the fields `source` and `source_options`.

    Raises:
        ProjectError: A field is invalid, or the address is on the user's own machine.
        SecretError: The source references a variable that the step does not have.
    """
    require_reachable("source", address)
    stated = parse_settings("source_options", options, "separator: ';', decimal: ','")
    if "path" in stated:
        raise ProjectError(
            "source_options: remove `path`, and enter the address in the field `source`",
            code="InvalidFormField",
        )
    source = validate_source({**stated, "path": address})
    _require_variables(source.variables)
    return source


def require_reachable(field: str, address: str) -> None:
    """Require a URL, or an absolute path such as that of a mounted volume.

    Raises:
        ProjectError: The address is empty or a relative path.
    """
    if "://" not in address and not Path(address).is_absolute():
        raise ProjectError(
            f"{field}: {address!r} is not an address that the cluster can access",
            hint="use the object store and enter s3://BUCKET/KEY",
            code="LocalPathInCluster",
        )


def _require_variables(names: tuple[str, ...]) -> None:
    """Require the environment variables that hold the credentials of a source.

    Raises:
        SecretError: A variable is not set.
    """
    for name in names:
        if not os.environ.get(name) and name not in KAFKA_VARIABLES:
            raise SecretError(
                f"the source needs the variable {name}",
                hint="add it to the Secret sluice-pipeline and to the Helm value"
                " kfp.pipelines.sourceVariables",
                code="MissingVariable",
            )


def _require_estimator_name(name: str) -> None:
    """Require a short name or a qualified class name.

    Raises:
        ProjectError: The name is neither.
    """
    if name not in {AUTO, *SHORT_NAMES} and not _CLASS_NAME.fullmatch(name):
        raise ProjectError(
            f"estimator: {name!r} is unknown",
            hint=f"use {', '.join([AUTO, *SHORT_NAMES])}, or a class such as sklearn.svm.SVC",
            code="EstimatorNotFound",
        )


def choose_estimator(project: Project, name: str, settings: Mapping[str, Any]) -> Estimator:
    """Return the estimator for an inferred project. The inferred class keeps its parameters.

    Raises:
        ProjectError: The class does not suit the target, or does not have one of the settings.
    """
    inferred = project.estimator
    if name in SHORT_NAMES:
        classifier, regressor = SHORT_NAMES[name]
        name = regressor if project.task is Task.REGRESSION else classifier
    if name in {AUTO, inferred.class_}:
        name, settings = inferred.class_, {**inferred.parameters, **settings}
    chosen = Estimator.model_validate({"class": name, "parameters": dict(settings)})
    for problem in (*check_estimator(chosen), *check_task(project.columns, project.target, chosen)):
        field = "estimator_settings" if "parameters" in problem.path else "estimator"
        raise ProjectError(f"{field}: {problem.message}", code=problem.code)
    return chosen


def check_values(estimator: Estimator, field: str) -> None:
    """Validate the values of the parameters, which libraries otherwise do only when they fit.

    Raises:
        ProjectError: The library rejects a value.
    """
    built = build_estimator(estimator, seed=0)
    try:
        if estimator.class_.startswith(_BOOSTERS):
            _fit_one_tree(type(built), estimator.parameters)
        elif hasattr(built, "_parameter_constraints"):
            built._validate_params()  # noqa: SLF001 - scikit-learn has no public equivalent
    except Exception as error:  # each library has its own exception types
        reason = str(error).strip().partition("\n")[0]
        raise ProjectError(f"{field}: {reason}", code="InvalidEstimatorParameters") from error


def _fit_one_tree(kind: type[Any], parameters: Mapping[str, Any]) -> None:
    checked = {key: value for key, value in parameters.items() if _TREE_SETTING.fullmatch(key)}
    trees = checked.get("n_estimators", 1)
    checked["n_estimators"] = min(trees, 1) if isinstance(trees, int) else trees
    rows = np.arange(_TRIAL_ROWS)
    quiet = {"verbose": -1} if kind.__module__.startswith("lightgbm") else {}
    with warnings.catch_warnings(action="ignore"):
        kind(**checked, **quiet, n_jobs=1).fit(rows.reshape(-1, 1), rows % 2)
