"""The committed records of a Kafka topic. Listing fixes their offsets, and reads none of them."""

import json
import os
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
from sluice_core.text import format_count
from sluice_features.errors import NO_ROOM
from sluice_package.atomic_write import replace_atomically
from sluice_topics.address import Topic
from sluice_topics.changes import ChangeFormat, detect_format
from sluice_topics.cluster import Cluster, TopicState
from sluice_topics.errors import TopicError
from sluice_topics.formats import VALUE_SCHEMA
from sluice_topics.metadata import REPLACED_AT, read_header
from sluice_topics.ranges import TopicVersion
from sluice_topics.reading import iter_records

from sluice_components.environment import digest_json
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.pieces import write_pieces
from sluice_components.ingest.snapshot import keep_value, make_folder
from sluice_components.ingest.topic_fields import FieldHistory
from sluice_components.ingest.topic_rows import RowBuilder, Skipped, build_decoder, write_tables
from sluice_components.project.source import Source
from sluice_components.table.topic_file import TopicFile

_ANY_SIZE: Final = 2**62
_PIECE_RECORDS: Final = 2**13
_PIECE_BYTES: Final = 2**22
"""A piece ends at either limit, which bounds the memory of the decoded records."""
_READ_OPTIONS: Final = {"since", "until", "avro_schema", "max_record", "bad_records", "changes"}
_ROWS, _HISTORY = "records.parquet", "history.parquet"
_INSPECTED_RECORDS: Final = 100
_SKIP: Final = "set `bad_records: skip` for this source to leave such records out"
_REMEDIES: Final = {
    "NotJson": f"for Avro without a schema registry, set `avro_schema`; otherwise {_SKIP}",
    "NotAvro": f"correct `avro_schema`, select one schema with `offsets`, or {_SKIP}",
    "NoSchemaRegistry": "set that variable or, for Avro without a registry, set `avro_schema`",
    "Tombstone": f"set `changes: upsert` or `changes: debezium` to apply deletions, or {_SKIP}",
    "MissingRecordKey": f"write keys (in Debezium, with `message.key.columns`), or {_SKIP}",
    "RecordTooLarge": f"raise `max_record`, or {_SKIP}",
}
_READ_AS_ROWS: Final = (
    "{} {}, but each record is read as a separate row, so versions of the same key can leak the "
    "target, and deleted rows remain; set `changes: {}` for this source, or `changes: append` if "
    "the records are independent"
)
_LOST_VERSIONS: Final = (
    "{} is compacted, so its view can lack the versions that older rows saw; the missing values "
    "then reveal which keys changed later; set the topic's `min.compaction.lag.ms` to cover the "
    "training period"
)
_UNKNOWN_COMPACTION: Final = (
    "cannot read whether {} is compacted, which could leak the target; grant the Kafka user the "
    "`DescribeConfigs` permission on the topic"
)
_LOST_ROWS: Final = (
    "{} is not read from offset 0, so the rows that last changed earlier are missing; keep the "
    "topic's records longer, or take a new snapshot"
)


def list_table(address: str, source: Source) -> Listing:
    """Return the selected records as one file, which reads them when it is first opened.

    Raises:
        SourceError: The topic or its offsets do not exist, or the broker rejects the login.
        StoreUnavailableError: The broker is unavailable.
    """
    topic = Topic.parse(address)
    # The lineage has one version for each title, also if two views decode a topic differently.
    with convert_topic_errors():
        version, warnings = keep_value(source.title, partial(_select, topic, source))
    copy = _Copy(topic, source, version, tuple(warnings), make_folder())
    offsets = replace(version, counts={}, skipped=0).format()
    options = source.model_dump(mode="json", include=_READ_OPTIONS)
    file = TopicFile(
        name=str(topic),
        open=copy.open,
        size=1,
        limit=source.max_unpacked or _ANY_SIZE,
        identity=digest_json([offsets, options]),
        report=copy.report,
        open_history=partial(copy.open, _HISTORY) if source.has_updates else None,
    )
    return Listing(files=[file], version=version.format())


def detect_changes(source: Source) -> ChangeFormat | None:
    """Return the `changes` that a topic's first values, its tombstones or its compaction imply.

    Raises:
        SourceError: As for `list_table`.
    """
    topic, found = Topic.parse(source.path), set[ChangeFormat | None]()
    with convert_topic_errors():
        version, _ = keep_value(source.title, partial(_select, topic, source))
        decoder, inspected = build_decoder(source), 0
        has_keys, has_updates = True, _is_compacted(topic)
        for one in chain.from_iterable(iter_records(topic, version, os.environ)):
            has_keys &= one.key() is not None
            if one.value() is None:
                has_updates = True
            elif (inspected := inspected + 1) <= _INSPECTED_RECORDS:
                fields = decoder.decode(one.value(), read_header(one, VALUE_SCHEMA))
                found.add(detect_format(fields) if isinstance(fields, dict) else None)
            elif "debezium" in found or has_updates or not has_keys:
                break
    if "debezium" in found:
        return "debezium"
    return "upsert" if has_keys and has_updates else "append" if "append" in found else None


def _is_compacted(topic: Topic) -> bool | None:
    return Cluster(topic.brokers, os.environ).is_compacted(topic.name)


@contextmanager
def convert_topic_errors() -> Iterator[None]:
    """Raise the errors of topics as errors of a source, which steps retry if that can help."""
    try:
        yield
    except TopicError as error:
        kind = StoreUnavailableError if error.is_temporary else SourceError
        raise kind(str(error), code=error.code) from None


def _select(topic: Topic, source: Source) -> tuple[TopicVersion, list[str]]:
    cluster = Cluster(topic.brokers, os.environ)
    state = cluster.describe(topic.name)
    if source.version is not None:
        version, warnings = TopicVersion.parse(str(source.version)), list[str]()
    else:
        ranges, warnings = _find_ranges(cluster, topic, state, source)
        filled = {number: (first, end) for number, (first, end) in ranges.items() if first < end}
        version = TopicVersion(topic_id=state.id, ranges=filled)
    version.require_available(str(topic), state.id, state.offsets)
    if not version.ranges:
        raise _refuse_no_rows(topic, source)
    return version, warnings


def _find_ranges(
    cluster: Cluster, topic: Topic, state: TopicState, source: Source
) -> tuple[dict[int, tuple[int, int]], list[str]]:
    """`until` does not shorten a range, because an earlier record can follow a later one."""
    if source.offsets is not None:
        for number, (first, end) in state.offsets.items():
            if first < end and number not in source.offsets:
                raise SourceError(
                    f"{topic}: partition {number} has records at offsets {first} to {end - 1}, but"
                    " is not in `offsets`",
                    hint=f"add `{number}: [{first}, {end}]` to read them, or `{number}: [0, 0]` to"
                    " leave them out",
                    code="PartitionNotListed",
                )
        return dict(source.offsets), []
    if source.since is None:
        return dict(state.offsets), []
    starts = cluster.find_offsets(topic.name, state.offsets, max(0, _to_milliseconds(source.since)))
    warnings = [
        f"{topic}, partition {number}: the offsets before {first} were removed, usually by "
        f"retention, so records since {source.since} may be missing"
        for number, (first, end) in state.offsets.items()
        if 0 < first == starts.get(number, end)
    ]
    ranges = {number: (start, state.offsets[number][1]) for number, start in starts.items()}
    return ranges, warnings[:1]


def _to_milliseconds(moment: datetime) -> int:
    """Round up, so that comparing whole milliseconds gives the exact result."""
    return -((datetime(1970, 1, 1) - moment) // timedelta(milliseconds=1))  # noqa: DTZ001 - UTC


def _refuse_no_rows(topic: Topic, source: Source) -> SourceError:
    keys = [f"`{key}`" for key in ("since", "until", "offsets") if getattr(source, key) is not None]
    within = f" within {' and '.join(keys)}" if keys else ""
    return SourceError(
        f"{topic}: the topic has no committed records{within}",
        hint="check its producer and its retention; records after an open transaction are not"
        " readable until it ends",
        code="NoRows",
    )


@dataclass(frozen=True, slots=True)
class _Copy:
    """The local copy of a version's records, which the processes of a run share."""

    topic: Topic
    source: Source
    version: TopicVersion
    warnings: tuple[str, ...]
    folder: Path

    @property
    def report(self) -> Path:
        return self.folder / "report.json"

    def open(self, name: str = _ROWS) -> Any:
        path = self.folder / _ROWS
        # A Spark worker on another machine lacks the folder, and then receives a copy.
        if self.folder.exists() and not path.exists():
            with replace_atomically(path) as fresh:
                self._write(fresh)
        return (self.folder / name).open("rb")

    def _write(self, path: Path) -> None:
        try:
            with convert_topic_errors():
                scan = _Scan(self.topic, self.source, self.version)
                limit = self.source.max_unpacked or _ANY_SIZE
                with closing(scan.iter_pieces()) as pieces:
                    write_pieces(pieces, path, str(self.topic), limit, mixes_numbers=True)
                if self.source.has_updates:
                    self._apply_changes(path)
                warnings = [*(("", text) for text in self.warnings), *scan.list_warnings()]
                report = {"version": scan.version, "has_lost_history": scan.has_lost_history}
                self.report.write_text(json.dumps(report | {"warnings": warnings}))
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            raise SourceError(
                f"{self.topic}: the disk of {self.folder} is full",
                hint="free some space, or read fewer records with `since` or `offsets`",
                code="SpillDiskFull",
            ) from error

    def _apply_changes(self, path: Path) -> None:
        records, history = path.replace(f"{path}-changes"), Path(f"{path}-history")
        write_tables(records, history, path)
        history.replace(self.folder / _HISTORY)
        records.unlink()


class _Scan:
    """One pass over the records of a version."""

    def __init__(self, topic: Topic, source: Source, version: TopicVersion) -> None:
        self._topic, self._source, self._version = topic, source, version
        self._builder, self._fields = RowBuilder(source), FieldHistory()
        self._counts = dict.fromkeys(version.ranges, 0)
        self._skipped, self._first_skipped = Counter[str](), dict[str, Skipped]()

    @property
    def version(self) -> str:
        return replace(self._version, counts=self._counts, skipped=self._skipped.total()).format()

    @property
    def has_lost_history(self) -> bool:
        """Whether records are missing, and compaction is or may be the cause."""
        has_updates = self._source.has_updates
        # The versions of a table depend on all earlier records, also those before the range.
        sizes = {
            n: end - (0 if has_updates else first)
            for n, (first, end) in self._version.ranges.items()
        }
        if all(self._counts[number] >= size for number, size in sizes.items()):
            return False
        is_compacted = _is_compacted(self._topic)
        return has_updates if is_compacted is None else is_compacted

    def iter_pieces(self) -> Generator[pa.Table, None, None]:
        has_rows = False
        for messages in self._iter_groups():
            table, skipped = self._builder.build(messages)
            if skipped and self._source.bad_records != "skip":
                remedy = _REMEDIES.get(skipped[0].code, _SKIP)
                raise SourceError(f"{self._locate(skipped[0])}", hint=remedy, code=skipped[0].code)
            for one in skipped:
                self._skipped[one.code] += 1
                self._first_skipped.setdefault(one.code, one)
            if len(table):
                has_rows = True
                self._fields.add(table)
                yield table
        if not has_rows and self._skipped:
            first = self._locate(next(iter(self._first_skipped.values())))
            raise SourceError(f"{first}; no other record can be read either", code="NoRows")
        if not has_rows:
            raise _refuse_no_rows(self._topic, self._source)

    def list_warnings(self) -> list[tuple[str, str]]:
        """Return each warning with the column that it concerns, if any."""
        skipped = [
            f"{self._locate(one)}; skipped {format_count(self._skipped[code], 'such record')}"
            for code, one in self._first_skipped.items()
        ]
        fields = self._fields.list_changes(str(self._topic))
        return [*(("", text) for text in skipped), *self._check_changes(), *fields]

    def _check_changes(self) -> Iterator[tuple[str, str]]:
        source, topic = self._source, self._topic
        is_compacted = (
            _is_compacted(topic) if source.changes is None or source.has_updates else False
        )
        if source.changes is None and self._builder.detected == "debezium":
            yield "", _READ_AS_ROWS.format(topic, "has Debezium events", "debezium")
        elif source.changes is None and ("Tombstone" in self._skipped or is_compacted):
            yield "", _READ_AS_ROWS.format(topic, "is compacted or has tombstones", "upsert")
        elif source.has_updates and is_compacted:
            yield REPLACED_AT, _LOST_VERSIONS.format(topic)  # only a view reads this column
        elif source.has_updates and any(first for first, _ in self._version.ranges.values()):
            yield "", _LOST_ROWS.format(topic)
        if is_compacted is None:
            yield REPLACED_AT if source.has_updates else "", _UNKNOWN_COMPACTION.format(topic)

    def _locate(self, record: Skipped) -> str:
        return (
            f"{self._topic}, partition {record.partition}, offset {record.offset}: {record.reason}"
        )

    def _iter_groups(self) -> Iterator[list[Any]]:
        """Yield records of one partition, in groups that do not depend on the network's timing."""
        group, size = list[Any](), 0
        for message in self._iter_messages():
            is_full = len(group) >= _PIECE_RECORDS or size >= _PIECE_BYTES
            if group and (is_full or message.partition() != group[0].partition()):
                yield group
                group, size = [], 0
            group.append(message)
            size += len(message)
        yield group

    def _iter_messages(self) -> Iterator[Any]:
        since, until = self._source.since, self._source.until
        first = -_ANY_SIZE if since is None else _to_milliseconds(since)
        end = _ANY_SIZE if until is None else _to_milliseconds(until)
        for batch in iter_records(self._topic, self._version, os.environ):
            self._counts[batch[0].partition()] += len(batch)
            if since is None and until is None:
                yield from batch
            else:
                yield from (one for one in batch if first <= one.timestamp()[1] < end)
