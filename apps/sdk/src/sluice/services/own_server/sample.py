"""Profiles a table of typical rows as a package without a model, and stores it for relays."""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import pandas as pd
from sluice_base.masking import hide_passwords
from sluice_base.text import Option, Text
from sluice_components.evaluate.segments import define_segments
from sluice_components.imported.features import Features
from sluice_components.imported.request import ImportRequest
from sluice_components.imported.sample import NUMBERS, SampleTable, format_names
from sluice_components.ingest.open_source import column_names
from sluice_components.model_inputs import class_text
from sluice_components.object_store import disable_extra_checksums
from sluice_components.package.stage import hide_texts
from sluice_components.personal import mark_personal
from sluice_components.register.stage import RegistryLocation, find_or_create_experiment
from sluice_core.errors import SpecError
from sluice_kube.errors import ExternalError
from sluice_package.atomic_write import write_atomically
from sluice_package.contract import Contract
from sluice_package.extraction import UnreadableBodyError, read_rows
from sluice_package.layout import OBJECTIVE, SEGMENTS
from sluice_package.objective import Objective
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal
from sluice_package.segments import Segments

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, warn
from sluice.services.own_server.detect import ask_for
from sluice.services.own_server.options import Server
from sluice.services.project import parse_source
from sluice.services.tables.frame_file import write_temporarily
from sluice.services.tables.frames import to_frame

_FEW_ROWS: Final = 500
_PLACEHOLDER: Final = Column(name="request", type=ColumnType.STRING)


class Sample:
    """The columns of a table that requests have, and its labels. Without a table, it is empty."""

    def __init__(self, given: Server, rows: Any) -> None:
        """Read the table, given the rows of the example request."""
        self._given, self._texts = given, list[str]()
        self._columns, self._frame = [_PLACEHOLDER], pd.DataFrame({_PLACEHOLDER.name: []})
        if given.sample is not None:
            with ExitStack() as stack:
                path = given.sample
                if not isinstance(path, str | os.PathLike):
                    path = stack.enter_context(write_temporarily(to_frame(path, "sample")))
                self._read(os.path.expanduser(path), rows)  # noqa: PTH111 - it may be a URL
        self.labels = self._frame.get(given.target, pd.Series()).dropna()
        if given.target and self.labels.empty:
            raise ask_for(f"the sample's column {given.target!r} is empty", Text("omit {--target}"))

    def _read(self, path: str, rows: Any) -> None:
        given, source = self._given, parse_source({**self._given.source, "path": path}, Path())
        example = _read_example(given, rows, column_names(Path(), source))
        if absent := [name for name in given.slices if name not in example]:
            raise SpecError(
                Text("{--slices} has {!r}, which is not an input", absent[0]),
                hint=f"use a column that requests have too: {format_names([*example])}",
                code="UnknownColumn",
            )
        names = (*example, *filter(None, (given.target, given.predicted)))
        request = ImportRequest(model="", data=source, personal=tuple(given.personal))
        table = SampleTable(request, object(), Features(form="frame", names=names))
        found = [one.column for one in table.features]
        self._columns = [_adapt(one, example[one.name]) for one in found if one.name in example]
        frame = table.read_other_inputs([*self._columns, *found[len(example) :]])
        texts = (one.name for one in self._columns if one.type is ColumnType.STRING)
        keys = [name for name in texts if frame[name].nunique() > frame[name].count() / 2]
        self._frame, self._texts = mark_personal(frame, self._columns), [*table.free_texts, *keys]
        inform(f"sample: {table.rows:,} rows with the inputs {format_names([*example])}")
        for warning in table.list_doubts():
            warn(warning)
        if self._texts:
            hidden = format_names([*dict.fromkeys(self._texts)])
            inform(f"sample: only missing values are tracked for the IDs or texts in {hidden}")
        if table.rows < _FEW_ROWS:
            warn("the sample is small, so only large drift is detected; use a few thousand rows")
        if personal := [one.name for one in self._columns if one.personal]:
            warn(
                f"the profile hides the personal columns {format_names(personal)}, but the"
                " deployment stores the request; make sure that its values are invented"
            )

    def seal(self, folder: Path, classes: Sequence[str], objective: Objective) -> ModelPackage:
        """Write the package. No model has scored the rows, so it has no profile of predictions."""
        given, target = self._given, self._given.target or "(target)"
        truth = self._read_outcomes(given.target, "--target", classes)
        if not classes and given.target:
            objective = objective.model_copy(update={"has_total": bool(truth.min() >= 0)})
        contract = Contract(
            input=Schema(columns=tuple(self._columns)), target=target, classes=tuple(classes)
        )
        write_atomically(folder / OBJECTIVE, objective.model_dump_json().encode())
        if given.slices:
            whole = self._frame.convert_dtypes()  # a segment is 2, not 2.0
            columns = tuple(
                define_segments(whole, name, is_input=True, protected=False)
                for name in given.slices
            )
            write_atomically(
                folder / SEGMENTS, Segments(columns=columns).model_dump_json().encode()
            )
        profiled = hide_texts(contract.profiled, [*self._texts, *given.personal])
        seal(
            folder,
            contract=contract,
            profile=profile_frame(self._frame.assign(**{target: truth}), profiled),
            lineage={},
            metrics=self._measure(truth, classes) if given.predicted else {},
            card="The profile of a model server's inputs. This package has no model.\n",
            has_model=False,
        )
        return ModelPackage.open(folder)

    def _read_outcomes(self, name: str, flag: str, classes: Sequence[str]) -> "pd.Series[Any]":
        values = self._frame.get(name, pd.Series()).dropna()
        found = values.map(class_text) if classes else pd.to_numeric(values, errors="coerce")
        if strange := int((~found.isin(classes) if classes else found.isna()).sum()):
            wanted = f"one of the classes {format_names(classes)}" if classes else "a number"
            raise SpecError(
                f"the sample's column {name!r} is not {wanted} in {strange:,} rows",
                hint=Text("write it as the server does, or correct {}", Option(flag)),
                code="TargetClassMismatch",
            )
        return found

    def _measure(self, truth: "pd.Series[Any]", classes: Sequence[str]) -> dict[str, float]:
        predicted = self._read_outcomes(self._given.predicted, "--predicted", classes)
        truth, predicted = truth.align(predicted, join="inner")
        if truth.empty:
            raise ask_for("no row has both a label and a prediction", Text("omit {--predicted}"))
        name = "accuracy" if classes else "mean_absolute_error"
        value = float((truth == predicted if classes else (truth - predicted).abs()).mean())
        inform(f"sample: {name.replace('_', ' ')} {value:.4g} on {len(truth):,} rows")
        return {"rows": len(truth), name: value}


def _read_example(given: Server, rows: Any, columns: Sequence[str]) -> dict[str, Any]:
    """Return the first row of the request, by the columns of the sample."""
    inputs = [
        name for name in columns if name not in {given.target, given.predicted, given.request_id}
    ]
    found = None
    with suppress(UnreadableBodyError):
        found = read_rows(rows, given.features or (inputs if len(inputs) == 1 else ()))
    if not found:
        raise ask_for(
            "the request does not name its values",
            Text("list one column for each, in order, with {--features}: {}", format_names(inputs)),
        )
    row: Mapping[str, Any] = (
        found[0] if isinstance(found, list) else {name: one[0] for name, one in found.items()}
    )
    shared = (name for name in row if name in inputs and not isinstance(row[name], list | dict))
    names = list(given.features or shared)
    if not names or not set(names) <= row.keys() & inputs:
        raise SpecError(
            f"the request has the inputs {format_names([*row])}, but the sample has"
            f" {format_names(inputs)}",
            hint=Text("rename the columns, or correct {--rows} or {--features}"),
            code="UnknownColumn",
        )
    if others := [name for name in row if name not in {*names, given.request_id}]:
        warn(f"the sample has no input for {format_names(others)}, so drift there is not detected")
    return {name: row[name] for name in names}


def _adapt(column: Column, sent: Any) -> Column:
    """Give a column the type that requests use. Any number may have a fraction, or be missing."""
    kind = ColumnType.FLOAT if column.type in NUMBERS else column.type
    if isinstance(sent, bool):
        kind = ColumnType.BOOLEAN
    elif isinstance(sent, int | float) and kind is not ColumnType.BOOLEAN:
        kind = ColumnType.FLOAT
    elif isinstance(sent, str) and column.type in {ColumnType.INTEGER, ColumnType.BOOLEAN}:
        kind = ColumnType.STRING
    return Column(name=column.name, type=kind, nullable=True, personal=column.personal)


def store_sample(package: ModelPackage, name: str, root: str, target: Target) -> str:
    """Copy the package below `root` or to the installation's store, and return its URI."""
    key = f"{name}-{package.digest.partition(':')[2][:16]}"
    installation = choose_installation(target)
    if (samples := installation.locate_file("samples")) and "://" not in root:
        if not root:
            installation.create()
        folder = Path(root or samples, key).expanduser().resolve()
        shutil.copytree(package.folder, folder, dirs_exist_ok=True)
        return folder.as_uri()
    if root:
        return _upload(package, f"{root.rstrip('/')}/{key}")
    with open_registry(target, Path(), None) as registry:
        client = registry.connect()
        place = RegistryLocation(tracking_uri=registry.uri, name=name, alias="")
        experiment = client.get_experiment(find_or_create_experiment(client, place))
        return _upload(package, f"{experiment.artifact_location}/samples/{key}")


def _upload(package: ModelPackage, uri: str) -> str:
    from mlflow.store.artifact.s3_artifact_repo import S3ArtifactRepository  # noqa: PLC0415 - slow

    hint = Text("pass an s3:// location that you can write to with {--sample-to}")
    if not uri.startswith("s3://"):
        raise ask_for(f"relays cannot read the sample from {hide_passwords(uri)}", hint)
    disable_extra_checksums()
    try:
        S3ArtifactRepository(uri).log_artifacts(str(package.folder))
    except Exception as error:  # boto3's errors have no common class
        problem = hide_passwords(f"cannot write {uri}: {error}")
        raise ExternalError(problem, hint=hint, code="ObjectStoreUnavailable") from error
    return uri
