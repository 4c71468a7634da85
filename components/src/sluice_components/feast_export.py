"""Export of feature views as a Feast repository: one Parquet file per view, and its definition."""

import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_features.definition import Key, ValueType, ViewSpec
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.erasures import Erasures
from sluice_features.online.keys import encode_keys
from sluice_features.sql.buckets import prepare_history
from sluice_features.sql.changes import build_change_times, build_changes
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_ledger.erasure import ErasureList

from sluice_components.errors import ExportError
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.ingest.views.events import ARROW_TYPES, load_events, load_training_events
from sluice_components.ingest.views.history import open_session
from sluice_components.materialize.views import OnlineView
from sluice_components.privacy.plan import plan_privacy
from sluice_components.privacy.screen import ErasedRows, Screen
from sluice_components.project.config import Project

TIME: Final = "event_timestamp"
DEFINITIONS: Final = "sluice_views.py"
_SETTINGS: Final = "feature_store.yaml"
_UTC: Final = pa.timestamp("us", "UTC")
_FIELD_TYPES: Final[dict[ValueType, str]] = {
    "integer": "Int64",
    "float": "Float64",
    "string": "String",
    "boolean": "Bool",
    "timestamp": "UnixTimestamp",
}
_HEADER: Final = '''"""Written by `sluice features export`, which overwrites this file."""

from pathlib import Path

from feast import Entity, FeatureView, Field, FileSource, types
from feast.data_format import ParquetFormat

DATA = Path(__file__).resolve().parent / "data"
'''

_NUMBER: Final = r"^[+-]?[\d_]+$"


class ExportScreen:
    """Leaves out the events that training does, and the keys that `sluice erase` deletes.

    Unlike a fill, it changes no store.
    """

    def __init__(self, project: Project, listed: ErasureList, store: OnlineStore | None) -> None:
        """Take the erasure list, and the store that knows the forgotten entities."""
        plan = plan_privacy(project)
        self._screen = Screen(plan=plan, erasures=listed, key=b"") if plan and listed else None
        self._listed = listed
        self._views = {view.name: view for view in project.views}
        self._forgotten = Erasures.load(store.backend) if store else Erasures(set())
        self._aliases = {
            one.spec.digest: one.named_keys for one in (store.list_views() if store else ())
        }
        self._subjects = listed.entity_keys.union(filter(None, [project.subject]))
        self._dropped = 0
        self.doubtful = set[str]()
        """The keys in which a subject's number stays, while no key is known to identify people."""

    @property
    def erased_rows(self) -> int:
        """The number of events and exported rows that were left out."""
        return self._dropped + (self._screen.erased_rows if self._screen else 0)

    def load_events(self, session: DuckDbSession, view: OnlineView) -> str:
        """Store a view's events without those of erased subjects, and return the table's name."""
        declared = self._views[view.spec.name]
        return load_training_events(session, declared, view.spec, view.base, self._screen)

    def filter_rows(self, view: OnlineView, rows: pa.RecordBatch) -> pa.RecordBatch:
        """Return the rows that have no erased key. Key columns have their names in requests."""
        spec, is_erased = view.spec, np.zeros(len(rows), bool)
        status = view.build_request(None, 0).add_aliases(self._aliases.get(spec.digest, ()))
        if is_forgotten := self._forgotten.build_filter(status):
            fields = encode_keys(spec, [rows[key.name].to_pylist() for key in spec.keys])
            gone = set(filter(is_forgotten, set(fields)))
            is_erased |= np.array([one in gone for one in fields], bool)
        for key in spec.keys if self._listed else ():
            if spec.types[key.column] in {"string", "integer"}:
                is_erased |= self._find_listed(status, key, rows[key.name])
        self._dropped += int(is_erased.sum())
        return rows.filter(pa.array(~is_erased))

    def _find_listed(self, view: ViewStatus, key: Key, cells: pa.Array) -> NDArray[np.bool_]:
        """A number can also be the ID of a product, so it counts only in a key for people."""
        found = ErasedRows(self._listed, is_integer=False).find(cells)
        names = {key.column, *(one.name for one in view.named_keys if one.column == key.column)}
        if names & self._subjects:
            return found
        matches = pc.match_substring_regex(cells.cast(pa.string()), _NUMBER).fill_null(
            fill_value=False
        )
        is_number = np.asarray(matches, bool)
        if not self._subjects and (found & is_number).any():
            self.doubtful.add(key.name)
        return np.asarray(found & ~is_number, bool)


def export_views(
    views: Sequence[OnlineView], folder: Path, screen: ExportScreen | None = None
) -> dict[str, Path]:
    """Write the views to a new or existing Feast repository, replacing an earlier export.

    With a screen, erased subjects are left out.

    Returns:
        The Parquet file of each view, by its name in Feast.

    Raises:
        ExportError: Feast cannot represent the names, or a file that is not ours is in the way.
        DataError: A source cannot be read.
    """
    _require_feast_names([view.spec for view in views])
    _require_free_files(views, folder)
    (folder / "data").mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(prefix=".export-", dir=folder) as scratch, open_session() as session:
        written = [_write_view(session, view.locate(), Path(scratch), screen) for view in views]
        # Only now, so that a failure leaves the earlier export whole.
        found = {file.stem: file.replace(folder / "data" / file.name) for file in written}
    (folder / DEFINITIONS).write_text("\n".join(_iter_definitions(views)), encoding="utf-8")
    if not (folder / _SETTINGS).exists():
        (folder / _SETTINGS).write_text(
            "project: sluice\nprovider: local\nregistry: data/registry.db\n"
            "offline_store: {type: duckdb}\nonline_store: {type: sqlite, path: data/online.db}\n"
            "entity_key_serialization_version: 3\n"
        )
    return found


def _name_view(spec: ViewSpec) -> str:
    """Feast separates view and feature with `__`, and its SQLite store cannot handle `-`."""
    return re.sub(r"[-_]+", "_", spec.name)


def _require_feast_names(specs: Sequence[ViewSpec]) -> None:
    names = [_name_view(spec).lower() for spec in specs]
    for spec, name in zip(specs, names, strict=True):
        columns = [*(key.name for key in spec.keys), *spec.features]
        if odd := [one for one in columns if one == TIME or re.search("[:@]", one)]:
            raise ExportError(
                f"view {spec.name!r}: Feast cannot use the column name {odd[0]!r}",
                hint="rename it",
                code="UnsupportedName",
            )
        if names.count(name) > 1:
            raise ExportError(
                f"several views would be named {name!r} in Feast",
                hint="rename one of them",
                code="UnsupportedName",
            )


def _require_free_files(views: Sequence[OnlineView], folder: Path) -> None:
    script = folder / DEFINITIONS
    earlier = script.read_text(encoding="utf-8", errors="replace") if script.is_file() else ""
    names = (f"{_name_view(view.spec)}.parquet" for view in views)
    taken = [folder / "data" / name for name in names if _quote(name) not in earlier]
    taken += [] if earlier.startswith(_HEADER.partition("\n")[0]) else [script]
    for file in taken:
        if file.exists():
            raise ExportError(
                f"{file} exists and is not from an earlier export",
                hint=Text("move it, or choose another folder with {--to}"),
                code="FileExists",
            )


def _write_view(
    session: DuckDbSession, view: OnlineView, scratch: Path, screen: ExportScreen | None
) -> Path:
    spec, name = view.spec, _name_view(view.spec)
    types: dict[str, Any] = {key.name: spec.types[key.column] for key in spec.keys} | {
        TIME: "timestamp"
    }
    schema = pa.schema(
        (column, _UTC if kind == "timestamp" else ARROW_TYPES[kind])
        for column, kind in (types | spec.features).items()
    )
    events = (
        screen.load_events(session, view)
        if screen
        else load_events(session, view.source, spec, view.base)
    )
    file = scratch / f"{name}.parquet"
    with convert_feature_errors(f"view {spec.name!r}"), pq.ParquetWriter(file, schema) as writer:
        times = session.write(build_change_times(spec, events, TIME), str(scratch / name))
        session.add_files("change_times", times)
        history = prepare_history(session, [spec], "change_times", [events], TIME)
        for batch in session.read(build_changes(spec, "change_times", history, TIME)):
            rows = batch.cast(schema)
            writer.write_batch(screen.filter_rows(view, rows) if screen else rows)
    return file


def _iter_definitions(views: Sequence[OnlineView]) -> Iterator[str]:
    yield _HEADER
    keys = {key.name: view.spec.types[key.column] for view in views for key in view.spec.keys}
    entities = {name: f"entity_{place}" for place, name in enumerate(keys, 1)}
    for name, kind in keys.items():
        yield (
            f"{entities[name]} = Entity(name={_quote(name)}, join_keys=[{_quote(name)}], "
            f"value_type=types.{_FIELD_TYPES[kind]}.to_value_type())"
        )
    for view in views:
        spec, name = view.spec, _name_view(view.spec)
        fields = {key.name: keys[key.name] for key in spec.keys} | spec.features
        yield from (
            f"\nview_{name} = FeatureView(",
            f"    name={_quote(name)},",
            f"    entities=[{', '.join(entities[key.name] for key in spec.keys)}],",
            "    schema=[",
            *(
                f"        Field(name={_quote(column)}, dtype=types.{_FIELD_TYPES[kind]}),"
                for column, kind in fields.items()
            ),
            "    ],",
            "    source=FileSource(",
            f"        name={_quote(f'{name}_source')},",
            f"        path=str(DATA / {_quote(f'{name}.parquet')}),",
            "        file_format=ParquetFormat(),",
            f"        timestamp_field={_quote(TIME)},",
            "    ),",
            f"    owner={_quote(view.owner or '')},",
            f'    tags={{"sluice_digest": {_quote(spec.digest)}}},',
            ")",
        )
    yield ""


def _quote(text: str) -> str:
    """Return a Python string literal."""
    return json.dumps(text, ensure_ascii=False)
