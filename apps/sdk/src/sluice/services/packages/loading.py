"""Downloads a package, and runs its model on DataFrames in this process."""

import weakref
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pandas as pd
import pyarrow as pa
from sluice_base.masking import hide_passwords
from sluice_base.text import Part, Text, join_texts
from sluice_components.errors import DataError
from sluice_components.personal import find_personal
from sluice_components.predict.answers import BatchModel
from sluice_components.predict.errors import OutputError
from sluice_components.predict.inputs import InputReader
from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.model import open_model
from sluice_components.predict.output import REASON, VERSION, OutputTable
from sluice_components.predict.pieces import LocalPieces
from sluice_components.predict.source import read_rows
from sluice_components.predict.training_source import TrainingSource
from sluice_components.predict.views import add_view_features
from sluice_components.project.source import Source
from sluice_components.table.spool import open_spool
from sluice_core.errors import SpecError
from sluice_package.package import ModelPackage
from sluice_package.portable.output_rule import PROBABILITY_PREFIX

from sluice.errors import InvalidInputError
from sluice.services.predict.local import open_locations, resolve_model
from sluice.services.predict.settings import ModelSettings
from sluice.services.tables.frame_file import to_pandas, write_temporarily
from sluice.services.tables.frames import expose_inputs

_POSITION = "__sluice_position__"
"""An added column, so that a table whose inputs are all missing does not count as empty."""


@contextmanager
def open_package(settings: ModelSettings) -> Iterator[tuple[str, ModelPackage]]:
    """Yield the exact URI and the verified package of a model. A download is deleted on exit.

    The connection to a cluster is closed before the block starts.
    """
    try:
        choice, _ = resolve_model(settings)
    except SpecError as error:
        if error.code != "DeploymentNotFound":
            raise
        raise error.with_hint(
            f"for a registered model, pass models:/{settings.model}/NUMBER"
        ) from None
    with ExitStack() as downloads:
        with open_locations(settings, _build_job(choice, Path())) as locations:
            found, package = downloads.enter_context(open_model(choice, locations.tracking_uri))
        yield hide_passwords(found.uri), package


def _build_job(choice: ModelChoice, file: Path) -> BatchJob:
    return BatchJob(model=choice, source=Source(path=str(file)), target="", record=False)


class LoadedModel:
    """A model that converts and validates rows as a batch does. Threads can share it."""

    def __init__(self, settings: ModelSettings, base: str) -> None:
        """Load the model. `base` is the folder of the tables that its joins and views read."""
        with ExitStack() as downloads:
            self.uri, self.package = downloads.enter_context(open_package(settings))
            self._base, self._training = base, TrainingSource.from_package(self.package)
            try:
                has_classes = bool(self.package.contract.classes)
                self._model = BatchModel(self.package, probabilities=has_classes)
            except OutputError:  # a classifier without probabilities
                self._model = BatchModel(self.package)
            self.warnings = self._model.warnings
            weakref.finalize(self, downloads.pop_all().close)

    def predict(
        self, frame: pd.DataFrame, *, probabilities: bool
    ) -> tuple[pd.DataFrame, list[str]]:
        """Return the predictions with the reason for each rejected row, and warnings.

        Raises:
            DataError: A column is missing.
            InvalidInputError: Probabilities are requested, but the model has none.
        """
        if probabilities and not self._model.predictor.has_confidence:
            raise InvalidInputError(
                "the model has no class probabilities",
                hint="omit `probabilities`",
                code="NoProbabilities",
            )
        frame = expose_inputs(
            frame, [one.name for one in self.package.request_contract.input.columns]
        )
        with write_temporarily(frame.assign(**{_POSITION: range(len(frame))})) as file:
            try:
                table, warnings = self._predict_file(file)
            except DataError as error:
                is_personal = find_personal([*self._training.columns, *self._model.columns])
                text = Text("{}", error.without_data if is_personal else error)
                text = join_texts("", (_hide_file(part, file) for part in text.parts))
                raise type(error)(text, code=error.code) from None
        unwanted = [
            name
            for name in table.column_names
            if name in {_POSITION, VERSION}
            or (name.startswith(PROBABILITY_PREFIX) and not probabilities)
        ]
        return to_pandas(table.drop_columns(unwanted)).set_axis(frame.index), warnings

    def _predict_file(self, file: Path) -> tuple[pa.Table, list[str]]:
        model, training = self._model, self._training
        job = _build_job(ModelChoice(), file).model_copy(update={"keep": (_POSITION,)})
        with open_spool() as spool, ExitStack() as stack:
            names = [column.name for column in model.columns]
            rows = read_rows(job, training, names, LocalPieces(spool), lambda _: None)
            rows = add_view_features(rows, job, training, self._base, stack)
            reader = InputReader(rows, job.source, training, model.columns, self._base)
            output = OutputTable(job, rows, model.outputs, has_ids=False)
            parts = [
                output.build(one, model.answer(reader.convert(one)), None) for one in rows.pieces
            ]
        return pa.concat_tables(parts), [*rows.warnings, *reader.warnings]


def drop_reasons(result: pd.DataFrame) -> pd.DataFrame:
    """Return predictions without the column of reasons.

    Raises:
        InvalidInputError: A row was rejected.
    """
    reasons = result[REASON].dropna()
    if len(reasons):
        raise InvalidInputError(
            f"{len(reasons):,} of {len(result):,} rows are invalid, first at index"
            f" {reasons.index[0]}: {reasons.iloc[0]}",
            hint="correct them, or pass `errors='report'` to predict the others",
            code="InvalidRows",
        )
    return result.drop(columns=REASON)


def _hide_file(part: Part, file: Path) -> Part:
    """Refer to the caller's table instead of its temporary copy."""
    if not isinstance(part, str):
        return part
    return part.replace(str(file), "`table`").replace(f", {_POSITION}", "")
