"""Keeps erased subjects out of exported feature views. Unlike a fill, it changes no store."""

from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_features.definition import Key
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.erasures import Erasures
from sluice_features.online.keys import encode_keys
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_ledger.erasure import ErasureList

from sluice_components.ingest.views.events import load_training_events
from sluice_components.materialize.views import OnlineView
from sluice_components.privacy.plan import plan_privacy
from sluice_components.privacy.screen import ErasedRows, Screen
from sluice_components.project.config import Project

_NUMBER: Final = r"^[+-]?[\d_]+$"


class ExportScreen:
    """Leaves out the events that training does, and the keys that `sluice erase` deletes."""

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
