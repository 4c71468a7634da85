"""The output table of a batch: the source columns, followed by the predictions."""

from typing import Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_base.text import Text

from sluice_components.predict.answers import Answers
from sluice_components.predict.errors import OutputError
from sluice_components.predict.job import BatchJob
from sluice_components.predict.model import REGISTRY_PREFIX
from sluice_components.predict.source import SourceRows, fit_column
from sluice_components.table.parquet import is_unnamed_index

VERSION: Final = "model_version"
REQUEST_ID: Final = "request_id"
REASON: Final = "refusal_reason"


class OutputTable:
    """Joins predictions to their source rows."""

    def __init__(
        self, job: BatchJob, rows: SourceRows, outputs: pa.Schema, *, has_ids: bool
    ) -> None:
        """Determine the output columns.

        Raises:
            SourceError: A column to keep is missing.
            OutputError: A kept column has the same name as an added one.
        """
        named = [name for name in rows.schema.names if not is_unnamed_index(name)]
        kept = named if job.keep is None else list(dict.fromkeys(job.keep))
        self.warnings = [
            Text(
                "{}: this unnamed pandas index is not in the output, although it does not hold row"
                " numbers; name the index, or list it in {--keep}",
                field.name,
            )
            for field in (rows.schema if job.keep is None else ())
            if is_unnamed_index(field.name) and not pa.types.is_integer(field.type)
        ]
        rows.require_columns(kept, Text("which is listed in {--keep}"))
        self._kept = [rows.schema.field(name) for name in kept]
        is_registered = job.model.uri.startswith(REGISTRY_PREFIX)
        self._version = job.model.uri if is_registered else job.model.digest
        texts = [REQUEST_ID, VERSION, REASON] if has_ids else [VERSION, REASON]
        fields = [*outputs, *(pa.field(name, pa.string()) for name in texts)]
        added = [field.with_name(job.prefix + field.name) for field in fields]
        # databases and spreadsheets treat column names as case-insensitive
        taken = {field.name.casefold() for field in added}
        if job.table and len(taken) < len(added):
            raise OutputError(
                "two classes differ only in case, so a table cannot have a column for each",
                hint=Text("write to a file, or remove {--probabilities}"),
                code="OutputColumnConflict",
            )
        if clashes := [name for name in kept if name.casefold() in taken]:
            raise OutputError(
                f"{rows.title}: the column {clashes[0]!r} has the same name as an output column",
                hint=Text(
                    "exclude it with {--keep}, or rename the output columns with {--prefix} new_{}",
                    job.prefix,
                ),
                code="OutputColumnConflict",
            )
        self.schema = pa.schema([*self._kept, *added])

    def build(self, piece: pa.Table, answers: Answers, ids: pa.Array | None) -> pa.Table:
        """Build one output row per row of the chunk. `ids` covers only the predicted rows."""
        said = answers.outputs if ids is None else answers.outputs.append_column(REQUEST_ID, ids)
        refused = answers.refusals.by_row
        reasons = pa.array(["; ".join(texts) for texts in refused.values()], pa.string())
        columns = [
            *(fit_column(piece, field) for field in self._kept),
            *said.take(_invert(answers.inputs.index.to_numpy(), len(piece))).columns,
            pa.repeat(self._version, len(piece)),
            reasons.take(_invert(list(refused), len(piece))),
        ]
        return pa.Table.from_arrays(columns, schema=self.schema)


def _invert(positions: list[int] | NDArray[np.intp], rows: int) -> pa.Array:
    """Return each row's index in `positions`, or null if it is not there."""
    places = np.full(rows, -1)
    places[positions] = np.arange(len(positions))
    return pa.array(places, mask=places < 0)
