"""Computes the features of a model's views for a batch, as they were known at each row's time."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import chain

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_features.definition import ViewSpec
from sluice_features.sql.buckets import prepare_history
from sluice_features.sql.events import quote_column, quote_table
from sluice_features.sql.history import ROW
from sluice_features.sql.session import SqlSession
from sqlglot import exp

from sluice_components.dataset import content_digest
from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
from sluice_components.ingest.source_file import join_address
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.ingest.views.events import ARROW_TYPES, load_events
from sluice_components.ingest.views.history import open_session
from sluice_components.ingest.views.packaged import parse_views
from sluice_components.predict.contract_check import REFUSAL
from sluice_components.predict.inputs import InputReader
from sluice_components.predict.job import BatchJob
from sluice_components.predict.source import SourceRows
from sluice_components.predict.target import require_apart
from sluice_components.predict.training_source import TrainingSource
from sluice_components.project.source import Source

_ROWS, _TIME = "batch_rows", "sluice:time"


def join_features(
    rows: SourceRows, job: BatchJob, training: TrainingSource, base: str, stack: ExitStack
) -> SourceRows:
    """Return the rows with the features in columns that only `InputReader` reads.

    As in serving, the source's own columns of the same names are ignored.

    Raises:
        DataError: A key is missing from the source, or the source of a view cannot be read.
    """
    views = training.packaged_views
    assert views is not None
    sources, specs = parse_views(views.views)
    for source in sources if job.target and not job.table else ():
        require_apart(job, join_address(base, source.path))
    reader, now = InputReader(rows, job.source, training, (), base), datetime.now(UTC)
    time = views.time.name if views.time and any(spec.time for spec in specs) else None
    names, digests = sorted(views.features), [rows.digest]

    def append(piece: pa.Table, features: pa.Table) -> pa.Table:
        if rows.digest:  # the same source with other features is another batch
            digests.append(content_digest(features.select(names)))
        for name in names:
            piece = piece.append_column(training.name_feature_column(name), features[name])
        if horizon and time and time in reader.names:
            times = reader.convert(piece)[time].values.cast(ARROW_TYPES["timestamp"])
            reasons = pc.if_else(pc.greater(times, horizon[0]), f"{time}: {horizon[1]}", None)
            piece = piece.append_column(training.name_feature_column(REFUSAL), reasons)
        return piece

    engine = rows.pieces.engine
    with nullcontext(engine) if engine else open_session() as session, convert_feature_errors():
        events = [_load(session, *view, base) for view in zip(sources, specs, strict=True)]
        loaded = zip(sources, specs, events, strict=True)
        limits = (_list_horizons(session, *view, training.lags) for view in loaded)
        horizon = min(chain.from_iterable(limits), default=None)
        session.add_batches(_ROWS, _read_keys(rows, reader, specs, time, now))
        take = _stream_features(session, specs, events)
        pieces = rows.pieces.derive((append(one, take(len(one))) for one in rows.pieces), stack)
    warnings = list(rows.warnings)
    if time and time not in reader.names:
        warnings.append(
            f"the source has no column {time!r}, so the feature views were computed for the current"
            " time; add it to use the values that were known at each row's time"
        )
    return replace(
        rows, pieces=pieces, digest=rows.digest and digest_json(digests), warnings=tuple(warnings)
    )


def _load(session: SqlSession, source: Source, spec: ViewSpec, base: str) -> str:
    try:
        return load_events(session, source, spec, base)
    except SourceError as error:
        raise type(error)(
            Text(
                "cannot read the model's view {!r} from {}; if the path is relative, pass the"
                " project folder with {--base} ({})",
                spec.name,
                source.title,
                error.without_data,
            ),
            code=error.code,
        ) from None


def _list_horizons(
    session: SqlSession, source: Source, spec: ViewSpec, events: str, lags: Sequence[str]
) -> Iterator[tuple[datetime, str]]:
    """Yield the time after which no series has one of these lags, and the reason for users."""
    if not (spec.time and spec.max_age):
        return
    for column in (one.column for one in spec.latest if one.name in lags):
        query = exp.select(exp.Max(this=quote_column(spec.time))).from_(quote_table(events))
        known = query.where(quote_column(column).is_(exp.null()).not_())
        if end := session.read(known).read_all()[0].cast(ARROW_TYPES["timestamp"])[0].as_py():
            reason = (
                f"is beyond the forecast horizon, because {source.title} ends on"
                f" {str(end).removesuffix(' 00:00:00')}; append its newest rows, or draft the"
                " project with a longer horizon"
            )
            yield end + timedelta(microseconds=spec.delay + spec.max_age), reason


def _read_keys(
    rows: SourceRows,
    reader: InputReader,
    specs: Sequence[ViewSpec],
    time: str | None,
    now: datetime,
) -> pa.RecordBatchReader:
    """Stream each row's keys, time and position. As in serving, a missing time means now."""
    types = {key.name: ARROW_TYPES[spec.types[key.column]] for spec in specs for key in spec.keys}
    schema = pa.schema(types | {_TIME: ARROW_TYPES["timestamp"], ROW: pa.int64()})
    default = pa.scalar(now.replace(tzinfo=None), ARROW_TYPES["timestamp"])

    tables = rows.pieces.map(partial(_select_keys, reader, schema, time, default))
    return pa.RecordBatchReader.from_batches(
        schema, (batch for table in tables for batch in table.to_batches())
    )


def _select_keys(
    reader: InputReader,
    schema: pa.Schema,
    time: str | None,
    default: pa.Scalar,
    piece: pa.Table,
    start: int,
) -> pa.Table:
    cells = {name: one.values for name, one in reader.convert(piece).items()}
    times = cells[time] if time in cells else pa.nulls(len(piece))
    columns = [
        *(cells[name] for name in schema.names[:-2]),
        times.cast(default.type).fill_null(default),
        np.arange(start, start + len(piece)),
    ]
    return pa.table(columns, names=schema.names).cast(schema)


def _stream_features(
    session: SqlSession, specs: Sequence[ViewSpec], events: Sequence[str]
) -> Callable[[int], pa.Table]:
    """Return a function that returns the features of the next so many rows."""
    history = prepare_history(session, specs, _ROWS, events, _TIME).subquery("history")
    batches = session.read(exp.select("*").from_(history).order_by(exp.Literal.number(1)))
    types = {name: ARROW_TYPES[kind] for spec in specs for name, kind in spec.features.items()}
    waiting = batches.schema.empty_table()

    def take(size: int) -> pa.Table:
        nonlocal waiting
        while len(waiting) < size:
            waiting = pa.concat_tables([waiting, pa.table(batches.read_next_batch())])
        found, waiting = waiting[:size], waiting[size:]
        return pa.table(found.columns[1:], names=list(types)).cast(pa.schema(types))

    return take
