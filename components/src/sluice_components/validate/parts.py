"""Validates a table of any size: each part in Python, and unique keys in SQL."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from sluice_package.schema import Schema

from sluice_components.dataset import Dataset, remove_table
from sluice_components.engine.open_engine import open_engine
from sluice_components.engine.parts import (
    RowRange,
    divide_result,
    map_parts,
    read_part,
    select_repeats,
    store_rows,
    write_file,
    write_narrow,
    write_part,
)
from sluice_components.engine.protocol import Engine
from sluice_components.progress import report_progress
from sluice_components.project.engine import EngineSettings
from sluice_components.project.quality import TableRules
from sluice_components.table.origin import ORIGIN_KEY
from sluice_components.validate.rows import CheckedRows, Findings, merge_findings
from sluice_components.validate.table_rules import drop_violating_rows


def validate_parts(
    raw: Path, schema: Schema, rules: TableRules, *, clean: Path, quarantine: Path
) -> Findings:
    """Write the valid rows as parts and the quarantine as one file."""
    dataset = Dataset.open(raw)
    assert dataset.engine is not None, "only an engine writes parts"
    with open_engine(EngineSettings.model_validate(dataset.engine), clean) as engine:
        parts = engine.share([str(part) for part in dataset.parts])
        task = _PartValidator(schema=schema, rules=rules, where=str(raw), folder=engine.scratch())
        repeats = _find_repeats(engine, task, parts)
        items = [(part, [key[at] for key in repeats]) for at, part in enumerate(parts)]
        good, bad, findings = zip(*map_parts(engine, "checking", task.separate, items), strict=True)
        Dataset.create(clean, good, dataset.engine)
        _concatenate(bad, quarantine)
    return merge_findings(findings)


@dataclass(frozen=True, slots=True, kw_only=True)
class _PartValidator:
    """The tasks that run for each part."""

    schema: Schema
    rules: TableRules
    where: str
    folder: Path

    @property
    def key_columns(self) -> list[str]:
        """The columns of all unique keys."""
        return list(dict.fromkeys(name for key in self.rules.quality.unique for name in key))

    def write_keys(self, part: str) -> str:
        """Write the keys of the rows that violate no other rule."""
        table = read_part(part)
        checked = CheckedRows(table, self.schema, self.rules, self.where)
        valid = drop_violating_rows(checked.body.set_axis(table.index), checked.violations)
        return write_narrow(valid, self.key_columns, self.folder)

    def separate(self, item: tuple[str, Sequence[RowRange]]) -> tuple[str, str, Findings]:
        """Write the valid and the invalid rows of a part, given the repeats of each key."""
        part, repeats = item
        table = read_part(part)
        checked = CheckedRows(table, self.schema, self.rules, self.where)
        positions = (np.flatnonzero(rows.contains(table.index)) for rows in repeats)
        good, bad, findings = checked.separate(positions)
        good.attrs.pop(ORIGIN_KEY, None)  # it lists the rows of this part only
        bad.attrs = {}
        rejected = write_file(pa.Table.from_pandas(bad, preserve_index=False), self.folder)
        return write_part(good, self.folder), rejected, findings


def _find_repeats(engine: Engine, task: _PartValidator, parts: list[str]) -> list[list[RowRange]]:
    """Return the repeated rows for each key and part. Those of earlier keys do not count again."""
    if not task.rules.quality.unique:
        return []
    engine.add_files("valid_keys", map_parts(engine, "collecting keys", task.write_keys, parts))
    found, conditions = [], ["TRUE"]
    for number, key in enumerate(task.rules.quality.unique):
        report_progress(f"finding duplicates of key {number + 1}")
        places = [task.key_columns.index(name) for name in key]
        query = select_repeats("valid_keys", places, " AND ".join(conditions))
        found.append(divide_result(store_rows(engine, f"repeats{number}", query), parts))
        conditions.append(
            f"NOT EXISTS (SELECT 1 FROM repeats{number} AS r WHERE r.id = valid_keys.id)"  # noqa: S608 - generated names
        )
    return found


def _concatenate(files: Sequence[str], to: Path) -> None:
    to.parent.mkdir(parents=True, exist_ok=True)
    remove_table(to)
    with pq.ParquetWriter(to, pq.read_schema(files[0])) as writer:
        for table in Dataset(parts=tuple(map(Path, files))).iter_tables():
            writer.write_table(table)
