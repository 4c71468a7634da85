"""The stage that packages a model trained outside Sluice.

Invariant: the model's files are copied and never pickled again, so the same model, sample and
environment give the same digest.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pandas as pd
import yaml
from sluice_base.environment import NO_TELEMETRY, set_defaults
from sluice_base.text import Text, join_texts
from sluice_core.text import format_count
from sluice_package.atomic_write import write_atomically
from sluice_package.bytecode import BYTECODE_HINT, find_foreign_bytecode
from sluice_package.compiled import Compilation
from sluice_package.contract import Contract
from sluice_package.digest import canonical_json
from sluice_package.environment.store import name_interpreter
from sluice_package.environment.worker import Worker, WorkerError
from sluice_package.errors import PackageError
from sluice_package.imported.description import (
    PERSONAL_CATEGORIES,
    PERSONAL_EXAMPLES,
    SOURCE,
    Description,
    Format,
)
from sluice_package.imported.flavours import SourceModel
from sluice_package.imported.model import ImportedModel, shape_rows
from sluice_package.layout import COMPILED, MODEL, OBJECTIVE, SPELLINGS, VARIATION
from sluice_package.model_loader import format_exception
from sluice_package.objective import (
    Goal,
)
from sluice_package.package import IMPORT, ModelPackage
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import Predictions
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal
from sluice_package.text_baseline import learn_texts
from sluice_package.thread_warnings import ignore_warnings
from sluice_package.variation import Variation

from sluice_components.compile import compile_model
from sluice_components.credentials import strip_login
from sluice_components.errors import ComponentError
from sluice_components.imported.baseline import build_objective, build_profile, measure_quality
from sluice_components.imported.card import build_card
from sluice_components.imported.comparison import (
    ask_model,
    find_places,
    predicts_alike,
    require_same_answers,
)
from sluice_components.imported.examples import add_example
from sluice_components.imported.features import Features, list_dropped, read_features
from sluice_components.imported.files import StoredModel, copy_model, download_model
from sluice_components.imported.fillers import check_fillers, list_unlearned_gaps
from sluice_components.imported.inputs import read_sample
from sluice_components.imported.lineage import build_lineage, dump_training_data, read_sample_units
from sluice_components.imported.local_times import check_local_times
from sluice_components.imported.onnx_graph import wrap_graph
from sluice_components.imported.original import OriginalModel, load_original_rows, match_features
from sluice_components.imported.outputs import find_outputs
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import SampleTable, format_names
from sluice_components.imported.schema import iter_unusual_rows, widen_features, with_inputs
from sluice_components.imported.verification import (
    REQUIREMENTS,
    Verification,
    advise_on_origin,
    find_version,
    list_changes,
    read_saved_versions,
    verify_origin,
)
from sluice_components.model_inputs import class_text
from sluice_components.own_code.bundle import Bundle, bundle_code
from sluice_components.row_units import RowUnits
from sluice_components.self_check.stage import write_check

FEW_ROWS: Final = 500
_LONGEST_CAUSE: Final = 400


@dataclass(frozen=True, slots=True, kw_only=True)
class Imported:
    """The result of an import."""

    package: ModelPackage
    compilation: Compilation
    unused: list[str]
    """Columns of the sample that are neither input nor target."""
    warnings: list[str]
    example: Columns
    """The first row of the sample."""
    model: ImportedModel
    sample: SampleTable
    rows: pd.DataFrame
    """The inputs of the sample, and its target if it has one."""
    units: RowUnits
    """The groups and local times of the rows."""
    verification: Verification


@dataclass(frozen=True, slots=True, kw_only=True)
class _Examined:
    model: ImportedModel
    contract: Contract
    rows: pd.DataFrame
    expected: Predictions
    """The source model's predictions, on the sample as pandas loads it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Prepared:
    """A model that has run on the sample, in its original environment if the request names one."""

    name: str
    files: Path
    """A copy of its files that no library has loaded, and therefore none has changed."""
    bundle: Bundle
    known: Features
    sample: SampleTable
    found: _Examined
    verification: Verification
    notes: tuple[str, ...]


def import_model(
    request: ImportRequest, to: Path, on_step: Callable[[str], None] = lambda _: None
) -> Imported:
    """Write the package to a new directory, which is removed if the import fails.

    Raises:
        ModelImportError: The model cannot be loaded or understood, its package differs from it, or
            it may differ from its origin and the request has no waiver.
        DataError: The sample cannot be read, or does not fit the model.
    """
    set_defaults(NO_TELEMETRY)  # before anything imports MLflow
    to.mkdir(parents=True)
    try:
        # Libraries warn about the unusual rows that are used to probe the schema.
        with (
            TemporaryDirectory(prefix="sluice-import-") as scratch,
            ignore_warnings(),
        ):
            made = _import(request, Path(scratch), to, on_step)
        made.verification.require_waiver(request)  # last, because other errors are more specific
    except BaseException as error:
        shutil.rmtree(to, ignore_errors=True)
        if isinstance(error, ModelImportError | WorkerError):
            raise ModelImportError.wrap(error, f"{strip_login(request.model)}: ") from error
        raise
    return made


def _import(
    request: ImportRequest, scratch: Path, to: Path, on_step: Callable[[str], None]
) -> Imported:
    on_step("loading the model")
    path, name = download_model(request.model, request.tracking_uri, scratch / "download")
    stored = copy_model(path, scratch / SOURCE)
    worker = _start_worker(request, stored)
    bundle = bundle_code(
        scratch / SOURCE, stored.storage, stated=request.code, origin=path, worker=worker
    )
    stored = replace(stored, storage=bundle.storage)
    files = shutil.copytree(scratch / SOURCE, scratch / "unchanged")
    saved = read_saved_versions(files, stored.storage)
    try:
        source, known = _load(scratch / SOURCE, stored, worker)
        if (find_version("pandas", worker) if worker else saved.get("pandas", "")).startswith(
            ("1.", "2.")
        ):
            known = replace(known, time_unit="ns")

        on_step("reading the sample")
        with _explain_outdated():
            sample, known = read_sample(request, source, known)
        notes = _check_sample(source, sample)

        on_step("running the model")
        with _explain_failure(sample):
            found = _examine(source, known, sample, request, notes)
            verification = verify_origin(request, found.model, found.rows, sample, files, saved)
        prepared = _Prepared(
            name=name,
            files=files,
            known=known,
            sample=sample,
            found=found,
            verification=verification,
            notes=(*bundle.notes, *notes),
            bundle=bundle,
        )
        # A model from other versions may raise anything here, and then keeps its environment.
        with suppress(Exception):
            # Some libraries are imported only for rows that the sample lacks.
            can_move = worker and all(map(find_spec, bundle.libraries - bundle.modules))
            if can_move and (model := _load_equal(scratch / SOURCE, stored, found)):
                moved = replace(prepared, found=replace(found, model=model))
                return _package(request, moved, to, on_step)
        return _package(request, prepared, to, on_step)
    except ModelImportError as error:
        is_final = worker or request.is_saved_here or stored.storage.format is Format.ONNX
        changes = list_changes(saved, worker)
        advised = advise_on_origin(error, changes, may_be_foreign=not is_final)
        if bundle.notes:  # they may explain a missing module or file
            advised = advised.with_hint(
                join_texts("; ", filter(None, (advised.hint, *bundle.notes)))
            )
        raise advised from error


def _start_worker(request: ImportRequest, stored: StoredModel) -> Worker | None:
    if request.python is None:
        return None
    if stored.storage.format is Format.ONNX:
        raise ModelImportError(
            "an ONNX model always runs in Sluice's ONNX Runtime",
            hint=Text("use {--expected COLUMN} instead of {--python}"),
            code="ConflictingArguments",
        )
    try:
        return Worker(request.python)
    except PackageError as error:
        raise ModelImportError.wrap(error) from error


def _load_equal(folder: Path, stored: StoredModel, found: _Examined) -> ImportedModel | None:
    """Return the model in Sluice's environment, if it predicts as in its original one."""
    if find_foreign_bytecode(folder, found.model.source.worker.import_module("sys").version):
        return None
    stored = replace(stored, storage=found.model.source.storage)
    model = ImportedModel(_load(folder, stored, None)[0], found.model.description)
    tables = chain([found.rows], iter_unusual_rows(found.rows, found.contract.input.columns))
    return model if all(predicts_alike(found.model, model, rows) for rows in tables) else None


def _check_sample(source: SourceModel, sample: SampleTable) -> list[str]:
    notes = list(sample.warnings)
    if sample.rows < FEW_ROWS:
        notes.append(
            f"the sample has only {format_count(sample.rows, 'row')}, so monitoring will detect "
            "only large drift; use a few thousand rows"
        )
    if dropped := list_dropped(source.native, [one.column.name for one in sample.features]):
        notes.append(
            f"the pipeline drops {format_names(dropped)}, but requests must still include every "
            "input that it was fitted on; to avoid this, fit it on the other columns only"
        )
    return notes


def _package(
    request: ImportRequest, prepared: _Prepared, to: Path, on_step: Callable[[str], None]
) -> Imported:
    shutil.rmtree(to)  # an earlier attempt may have written files
    shutil.copytree(prepared.files, to / SOURCE)
    found, sample, verification = prepared.found, prepared.sample, prepared.verification
    source, notes = found.model.source, list(prepared.notes)
    model, contract, rows, metrics = found.model, found.contract, found.rows, {}
    units = read_sample_units(request, sample)
    if request.target:
        rows = rows.assign(**{request.target: _read_truth(request, model, sample)})
        metrics = measure_quality(model, contract, rows, units, request.objective, notes)
    hidden = [*sample.free_texts, *request.personal]
    profile = build_profile(contract, rows, found.expected, hidden)
    if texts := learn_texts(rows, contract.input, profile, request.personal):
        write_atomically(to / VARIATION, Variation(texts=texts).model_dump_json().encode())
    with _explain_outdated():
        objective = build_objective(model, contract, profile, rows, request.objective)
    if objective.weight:  # report a misspelled column now, instead of in the first backtest
        sample.read_other_inputs([Column(name=objective.weight, type=ColumnType.FLOAT)])
    write_atomically(to / OBJECTIVE, objective.model_dump_json().encode())
    predicted = set(map(class_text, found.expected.predictions))
    if objective.goal is Goal.DETECT and not (
        objective.capacity or objective.positive in predicted
    ):
        notes.append(
            Text(
                "the model never predicts the class {!r} on the sample; lower its threshold, or"
                " set {--objective} to `score` if only its probabilities matter",
                objective.positive,
            )
        )
    model, contract = add_example(model, contract, profile, found.rows, hidden)

    inputs = contract.input.columns
    learned = dump_training_data(request, source.native, prepared.known, sample, inputs, notes)
    for file, content in learned.items():
        write_atomically(to / file, content)

    on_step("compiling")
    compilation = _compile(model, contract, found.rows, sample, to)
    lineage = build_lineage(
        prepared.name, to / SOURCE, model, sample, verification, prepared.bundle
    )
    _write_descriptions(model, contract, lineage["environment"]["requirements"], to)
    spellings = sample.describe_spellings(contract.input.columns)
    write_atomically(to / SPELLINGS, canonical_json(spellings))
    notes += write_check(model, contract, profile, found.rows, to, worker=source.worker)
    seal(
        to,
        contract=contract,
        profile=profile,
        lineage=lineage,
        metrics=metrics,
        card=build_card(
            contract,
            lineage,
            metrics.get("metrics", {}),
            compilation,
            notes,
            objective=objective,
            verification=verification,
        ),
    )

    on_step("comparing the package with the model")
    package = ModelPackage.open(to)
    if source.worker:
        name_interpreter(package, source.worker.python)
    with _explain_failure(sample):
        require_same_answers(package, found.rows, found.expected)
    return Imported(
        package=package,
        compilation=compilation,
        unused=sample.unused,
        warnings=[verification.describe(), *notes] if verification.is_suspect else notes,
        verification=verification,
        model=model,
        sample=sample,
        rows=rows,
        units=units.to_local(request.data.timezone, sample.get_cells(request.time)),
        example={name: found.rows[name][:1].to_numpy() for name in found.rows.columns},
    )


def _read_truth(
    request: ImportRequest, model: ImportedModel, sample: SampleTable
) -> "pd.Series[Any]":
    """Return the target, in the previous version's spelling if the package has adopted that."""
    outputs = model.description.outputs
    truth = sample.read_truth(outputs.classes)
    if request.classes or outputs.classes == outputs.labels:
        return truth
    places = find_places(truth, outputs.classes)
    return truth.astype(object).mask(places >= 0, pd.Series(model.classes_[places], dtype=object))


def _compile(
    model: ImportedModel, contract: Contract, rows: pd.DataFrame, sample: SampleTable, to: Path
) -> Compilation:
    """Compile the model, unless the package replaces input values, which a graph would skip."""
    inputs = model.description.inputs
    reason = "the model runs in its own environment" if model.source.worker else ""
    if replaced := [one.name for one in inputs if one.has_example or one.name in sample.fills]:
        reason = f"the package replaces missing or example values of {format_names(replaced)}"
    if reason:
        skipped = Compilation(reason=reason)
        write_atomically(to / COMPILED, canonical_json(skipped.model_dump(mode="json")) + b"\n")
        return skipped
    is_graph = model.description.storage.format is Format.ONNX
    graph = wrap_graph(model, contract, rows) if is_graph else None
    return compile_model(model, contract, rows, to, graph)


def _load(folder: Path, stored: StoredModel, worker: Worker | None) -> tuple[SourceModel, Features]:
    if not worker and (problem := find_foreign_bytecode(folder)):
        raise ModelImportError(problem, hint=BYTECODE_HINT, code="PythonMismatch")
    try:
        source = SourceModel(folder, stored.storage, worker)
        if not hasattr(source.native, "predict") and stored.storage.format is not Format.ONNX:
            raise ModelImportError(  # noqa: TRY301 - the handlers below are for the libraries
                f"the file contains a {type(source.native).__name__}, which cannot predict",
                hint="save only the fitted estimator or pipeline",
                code="NotAnEstimator",
            )
        known = read_features(source, stored.signature)
    except (ModelImportError, WorkerError):
        raise
    except ModuleNotFoundError as error:
        raise ModelImportError(
            f"the model needs the module {error.name}, which is not installed",
            hint=Text("install it, or pass {--code PATH} if it is your own code"),
            code="MissingModule",
        ) from error
    except (Exception, SystemExit) as error:
        raise ModelImportError(
            f"cannot be loaded as {stored.storage.format}: {_format_cause(error)}",
            hint="train it with the library versions installed here, and save it with cloudpickle"
            " if it has your own code",
            code="ModelLoadFailed",
        ) from error
    return source, known


def _examine(
    source: SourceModel,
    known: Features,
    sample: SampleTable,
    request: ImportRequest,
    notes: list[str],
) -> _Examined:
    loaded = load_original_rows(source, known.form, sample)
    outputs = find_outputs(source, shape_rows(loaded.copy(), known.form), request, notes)
    original = OriginalModel(
        source, Description(storage=source.storage, form=known.form, inputs=(), outputs=outputs)
    )
    expected = ask_model(original, loaded)
    notes += check_fillers(original, loaded, sample, request.keep_missing)
    features = match_features(original, loaded, expected, sample)
    model, rows = with_inputs(original, features), sample.read_inputs(features)
    notes += check_local_times(model, features, rows, sample.offsets)
    features = widen_features(model, features, rows, notes)
    target = request.target or "target"
    while target in rows:
        target += "_"
    return _Examined(
        model=with_inputs(model, features),
        contract=Contract(
            input=Schema(columns=tuple(feature.column for feature in features)),
            target=target,
            classes=tuple(map(class_text, outputs.classes)),
        ),
        rows=sample.read_inputs(features),
        expected=expected,
    )


@contextmanager
def _explain_outdated() -> Iterator[None]:
    """Report a model that lacks an attribute of the installed version of its library."""
    try:
        yield
    except AttributeError as error:
        raise ModelImportError(
            f"the model's settings cannot be read: {_format_cause(error)}",
            hint="train it again with the installed versions",
            code="ModelLoadFailed",
        ) from error


@contextmanager
def _explain_failure(sample: SampleTable) -> Iterator[None]:
    """Convert a model's exception to an import error, hiding text that may quote personal data."""
    try:
        yield
    except (ComponentError, WorkerError):
        raise
    except (Exception, SystemExit) as error:
        is_personal = any(feature.column.personal for feature in sample.features)
        cause = type(error).__name__ if is_personal else _format_cause(error)
        hint = ""
        if names := [one.column.name for one in list_unlearned_gaps(sample)]:
            hint = Text(
                "; if you filled the missing values of {} before training, pass"
                " {--fill COLUMN=VALUE}",
                format_names(names),
            )
        elif "NaN" in str(error) and (
            names := [o.column.name for o in sample.features if o.column.nullable]
        ):
            hint = Text(
                "; remove the rows with missing values in {}, or pass {--fill COLUMN=VALUE}",
                format_names(names),
            )
        raise ModelImportError(
            f"the model fails on the sample: {cause}",
            hint=Text(
                "use rows in the same form as in training, preferably as Parquet, which preserves"
                " types{}",
                hint,
            ),
            code="PredictionFailed",
        ) from error


def _format_cause(raised: BaseException) -> str:
    """Extract the cause, without MLflow's copy of the input or XGBoost's stack trace."""
    text = format_exception(raised).partition("\\nStack trace")[0]
    return text.rpartition("'. Error: ")[2][:_LONGEST_CAUSE]


def _write_descriptions(
    model: ImportedModel, contract: Contract, requirements: list[str], to: Path
) -> None:
    from sluice_components.package.signature import build_signature  # noqa: PLC0415 - slow

    signature = build_signature(contract, getattr(model, "classes_", None)).to_dict()
    document = {"flavors": {"sluice": {"description": IMPORT}}, "signature": signature}
    write_atomically(to / MODEL, yaml.safe_dump(document).encode())
    personal = {column.name for column in contract.input.columns if column.personal}
    inputs = model.description.inputs
    if hidden := {
        one.name: one.categories for one in inputs if one.name in personal and one.categories
    }:
        write_atomically(to / PERSONAL_CATEGORIES, json.dumps(hidden).encode())
    if examples := {one.name: one.example for one in inputs if one.has_example}:
        write_atomically(to / PERSONAL_EXAMPLES, json.dumps(examples).encode())
    moved = {"categories": None, "is_personal": True}
    inputs = tuple(one.model_copy(update=moved) if one.name in hidden else one for one in inputs)
    description = model.description.model_copy(update={"inputs": inputs})
    write_atomically(to / IMPORT, description.model_dump_json().encode())
    write_atomically(to / REQUIREMENTS, "".join(f"{line}\n" for line in requirements).encode())
