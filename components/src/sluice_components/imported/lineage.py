"""Records the provenance of an imported model.

The training data is recorded so that a backtest can prove rows to be unseen.
"""

from collections.abc import Sequence
from dataclasses import replace
from importlib.metadata import distributions, version
from pathlib import Path
from typing import Any, Final

import pandas as pd
from sluice_base.text import Text
from sluice_package.digest import content_paths, digest_of_files, sha256_of_file
from sluice_package.imported.description import Format
from sluice_package.imported.model import ImportedModel
from sluice_package.libraries import normalize_name
from sluice_package.schema import Column, ColumnType

from sluice_components.cell_hashes import RowHasher
from sluice_components.environment import digest_json, environment, find_packages, source_digest
from sluice_components.imported.features import Features, list_steps
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import SampleTable, format_names
from sluice_components.imported.verification import Verification, read_requirements
from sluice_components.own_code.bundle import Bundle
from sluice_components.row_units import RowUnits, read_units
from sluice_components.table.format import TableFormat
from sluice_components.training_rows import (
    INPUTS,
    MAX_REPEATS,
    HashIndex,
    TrainingRows,
    dump_record,
    fill_indexes,
    list_similar_indexes,
)

_LOADERS: Final = {Format.PICKLE: "joblib", Format.SKOPS: "skops", Format.PYFUNC: "mlflow-skinny"}


def build_lineage(
    name: str,
    files: Path,
    model: ImportedModel,
    sample: SampleTable,
    verification: Verification,
    bundle: Bundle,
) -> dict[str, Any]:
    """Return the lineage, with those keys of a trained model's lineage that apply."""
    kind = type(list_steps(model.native)[-1])
    digests = {path: sha256_of_file(files / path) for path in content_paths(files)}
    return {
        "import": {
            "source": name,
            "digest": digest_of_files(digests),
            "class": f"{kind.__module__.partition('.')[0]}.{kind.__name__}",
            "verification": verification.status,
            **({"waiver": str(verification.reason)} if verification.is_suspect else {}),
            "table": sample.format.model_dump(mode="json", include=set(TableFormat.model_fields)),
        },
        "data": {"raw": sample.digest, "source_rows": sample.rows},
        "code": {"digest": source_digest(), "commit": ""},
        "parameters": {"digest": digest_json(model.description.model_dump(mode="json"))},
        "environment": _describe_environment(files, model, bundle),
    }


def _describe_environment(files: Path, model: ImportedModel, bundle: Bundle) -> dict[str, Any]:
    if model.source.worker is None:
        return environment() | {"requirements": _pin_requirements(files, model, bundle)}
    own = model.source.worker.describe(bundle.modules, bundle.libraries - bundle.modules)
    return {**own, "digest": digest_json(own)}


def _is_installed(name: str) -> bool:
    return any(distributions(name=name))


def _pin_requirements(files: Path, model: ImportedModel, bundle: Bundle) -> list[str]:
    """Return the requirements, pinned to the versions used to compare the predictions."""
    modules = {type(step).__module__.partition(".")[0] for step in list_steps(model.native)}
    modules = (modules | bundle.libraries) - bundle.modules
    names = {*find_packages(modules - {"mlflow"}), "numpy", "pandas"}
    if logged := set(filter(_is_installed, read_requirements(files))):
        packaged = set(map(normalize_name, find_packages(bundle.modules)))
        names |= {name for name in logged if normalize_name(name) not in packaged}
    if loader := _LOADERS.get(model.description.storage.format):
        names.add(loader)
    return [f"{name}=={version(name)}" for name in sorted(names)]


def read_sample_units(request: ImportRequest, sample: SampleTable) -> RowUnits:
    """Return the times and groups of the sample's rows, as far as the request names them."""
    kinds = {request.group: ColumnType.STRING, request.time: ColumnType.TIMESTAMP}
    columns = [Column(name=name, type=kind) for name, kind in kinds.items() if name]
    if not columns:
        return RowUnits()
    groups = [request.group] if request.group else []
    return read_units(sample.read_other_inputs(columns), request.time, groups)


def dump_training_data(
    request: ImportRequest,
    model: Any,
    known: Features,
    sample: SampleTable,
    columns: Sequence[Column],
    notes: list[str],
) -> dict[str, bytes]:
    """Return the package files that describe the training rows by path, and add any warnings.

    Raises:
        DataError: The training data cannot be read, or lacks an input.
        ModelImportError: The rows must not be hashed.
    """
    indexes, hashes = dict[str, HashIndex](), b""
    if request.training_data:
        _require_impersonal(request, sample, columns)
        inputs = tuple(one.name for one in columns)
        other = replace(
            request, data=request.training_data, target="", expected=(), features=inputs
        )
        rows = RowHasher.from_frame(SampleTable(other, model, known).read_other_inputs(columns))
        # Exports change times, and a filled value differs from the missing one in another table.
        hashed = (one.name for one in columns if one.type is not ColumnType.TIMESTAMP)
        names = tuple(name for name in hashed if name not in request.fills)
        empty = [(INPUTS, HashIndex(columns=names)), *list_similar_indexes(columns, names, rows)]
        indexes, hashes = fill_indexes(empty, rows)
        own = RowHasher.from_frame(sample.read_other_inputs(columns))
        notes += _check_overlap(indexes[INPUTS], rows, own)
    record = TrainingRows(
        last_time=request.trained_until.timestamp() if request.trained_until else None,
        indexes=indexes,
        time=request.time or None,
        group=request.group or None,
    )
    return {} if record == TrainingRows() else dump_record(record, hashes)


def _require_impersonal(
    request: ImportRequest, sample: SampleTable, columns: Sequence[Column]
) -> None:
    personal = {*request.personal, *(one.name for one in columns if one.personal)}
    if names := sorted(personal.union(sample.free_texts)):
        raise ModelImportError(
            f"the rows have personal data or free text ({format_names(names)}), and their hashes"
            " could not be erased from the package",
            hint=Text("use {--trained-until} instead of {--training-data}"),
            code="ConflictingArguments",
        )


def _check_overlap(index: HashIndex, training: RowHasher, sample: RowHasher) -> list[str]:
    if index.repeats > MAX_REPEATS:
        return [
            Text(
                "{} of the training rows share their inputs with another one, so a backtest may"
                " need {--trained-until} to identify them",
                f"{index.repeats:.0%}",
            )
        ]
    share = pd.Index(index.hash_rows(sample)).isin(index.hash_rows(training)).mean()
    if share <= 2 * index.repeats + 0.01:
        return []
    found = f"{share:.0%} of the sample's rows are in the training data"
    return [f"{found}, so the sample overstates the model's quality; use other rows"]
