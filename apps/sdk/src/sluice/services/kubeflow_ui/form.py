"""Turns the training form into a validated project."""

import json
import re
from dataclasses import dataclass, fields
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Final
from urllib.parse import urlsplit

from sluice_base.text import Option, Text, format_part
from sluice_components.draft.infer import infer_project
from sluice_components.errors import ProjectError, TargetError
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.samples import BREAST_CANCER, SAMPLES
from sluice_components.problem import format_path
from sluice_components.project.config import Project
from sluice_components.project.estimator import Estimator
from sluice_components.project.field_types import require_dns_label
from sluice_components.project.load import load_project
from sluice_components.project.own_code import find_own_code
from sluice_components.project.source import Source
from sluice_components.project.yaml_document import read_document
from sluice_pipelines.arguments import list_serving_demands

from sluice.services.kubeflow_ui.estimators import (
    AUTO,
    check_values,
    choose_estimator,
    require_estimator_name,
)
from sluice.services.kubeflow_ui.fields import (
    parse_settings,
    parse_source,
    require_reachable,
    require_variables,
)

_ADDRESS: Final = re.compile(r"([a-z0-9]+://|/)[^\n]*")
_ESTIMATOR_SECTION: Final = re.compile(r"^estimator:.*\n(?: +.*\n)*", re.MULTILINE)
_LONGEST_FILE: Final = 2**20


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
    require_estimator_name(estimator)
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
    require_variables(project.variables)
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
