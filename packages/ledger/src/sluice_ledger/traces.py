"""Removes what an erased subject leaves in records that are not linked to them.

No index leads to these records. Each search therefore reads without the writer lock, and takes it
only to change one record.
"""
# ruff: noqa: S608 - all statements are built from constants

import json
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from pydantic_core import from_json, to_json

from sluice_ledger.aggregate.pair_chunks import unpack_chunk
from sluice_ledger.input_index import InputIndex
from sluice_ledger.label_parser import LabelParser, is_unknown_class, parser_for
from sluice_ledger.records import Target
from sluice_ledger.snapshot import Execute
from sluice_ledger.subject_index import SubjectIndex

ERASED_LABEL: Final = "(erased)"
"""Like the labels that it replaces, it is no class of a model, so no verdict changes."""
_PAGE_ROWS: Final = 100
_STRING: Final = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*":?')
"""A string in JSON. With the colon, it is the name of a column."""
_TARGETS = "SELECT deployment, revision, classes, are_texts FROM target"
_COUNTED_LABELS = "SELECT DISTINCT deployment, revision, label FROM labelled_class"
_STORED = "SELECT DISTINCT label FROM label WHERE label {texts}"
_REPLACE_LABELS = (
    "UPDATE labelled_class SET label = :new WHERE deployment = :deployment AND label {texts}"
)
_SKEW_REPORTS = "SELECT deployment, name, body FROM document WHERE kind = 'skew'"
_REPLACE_REPORT = """
UPDATE document SET body = :body, version = version + 1
WHERE kind = 'skew' AND deployment = :deployment AND name = :name
"""
Change = Callable[[str], str]


@dataclass(frozen=True, slots=True)
class Traces:
    """The searches, given the transactions of `SqlErasure`."""

    begin_read: Callable[[], AbstractContextManager[Execute]]
    begin_write: Callable[[], AbstractContextManager[SubjectIndex]]
    fragments: Mapping[str, str]
    """See `SubjectDialect.fragments`."""

    def mask_inputs(self, mask: Change) -> int:
        """Mask the texts of recorded and reviewed rows, and return how many records changed."""
        change = partial(_mask_strings, mask)
        places = (("input_block", "body"), ("review", "inputs"))
        return sum(self._rewrite(*one, change) for one in places)

    def replace_labels(self) -> None:
        """Replace each counted label that is no class of a model and that no stored row has."""
        with self.begin_read() as execute:
            unknown = _list_unknown_labels(execute)
            every = set[str]().union(*unknown.values())
            stored = {one for (one,) in InputIndex(execute, self.fragments).run(_STORED, every)}
        for deployment, own in unknown.items():
            if labels := own - stored:  # the counts come last, so that a call can be repeated
                self._rewrite("pair_log", "entries", partial(_replace_labels, labels), deployment)
                with self.begin_write() as index:
                    index.run(_REPLACE_LABELS, labels, new=ERASED_LABEL, deployment=deployment)

    def drop_skew_examples(self) -> None:
        """Delete the keys and values that the monitor quotes. Any key can be a subject."""
        with self.begin_write() as index:
            for deployment, name, stored in index.execute(_SKEW_REPORTS, {}):
                if (body := _drop_stored_examples(stored)) != stored:
                    values = {"deployment": deployment, "name": name, "body": body}
                    index.execute(_REPLACE_REPORT, values)

    def _rewrite(self, table: str, column: str, change: Change, owner: str = "") -> int:
        found = {one[:2] for one in self._scan(table, column, owner) if change(one[2]) != one[2]}
        own = "WHERE sequence = :sequence AND deployment = :deployment"
        for sequence, deployment in found:
            key = {"sequence": sequence, "deployment": deployment}
            with self.begin_write() as index:
                for (old,) in index.execute(f"SELECT {column} FROM {table} {own}", key):
                    update = f"UPDATE {table} SET {column} = :new {own} AND {column} = :old"
                    index.execute(update, {**key, "old": old, "new": old and change(old)})
        return len(found)

    def _scan(self, table: str, column: str, owner: str) -> Iterator[Sequence[Any]]:
        query = (
            f"SELECT sequence, deployment, {column} FROM {table} WHERE sequence > :last"
            f" AND {column} IS NOT NULL AND :owner IN ('', deployment)"
            f" ORDER BY sequence LIMIT {_PAGE_ROWS}"
        )
        last = 0
        while True:
            with self.begin_read() as execute:
                page = execute(query, {"last": last, "owner": owner})
            yield from page
            if len(page) < _PAGE_ROWS:
                return
            # Several pairs can end with one sequence number, so a page can end among them.
            last = max(page[-1][0] - 1, page[0][0])


def drop_examples(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a JSON object of the monitor without its examples of wrong features."""
    return {**fields, "examples": []} if isinstance(fields.get("examples"), list) else fields


def _drop_stored_examples(text: str) -> str:
    with suppress(ValueError):  # the ledger stores any text as a document
        if (rest := json.loads(text, object_hook=drop_examples)) != json.loads(text):
            return json.dumps(rest)
    return text


def _mask_strings(mask: Change, text: str) -> str:
    """Mask the string values in JSON, and keep every other byte."""
    quoted = [one for one in set(_STRING.findall(text)) if not one.endswith(":")]
    try:
        plain: list[str] = json.loads(f"[{','.join(quoted)}]")
    except ValueError:  # the ledger stores any text as the inputs of a review
        return mask(text)
    if mask(joined := "\n".join(plain)) == joined:
        return text
    pairs = zip(quoted, plain, map(mask, plain), strict=True)
    masked = {raw: json.dumps(new) for raw, old, new in pairs if new != old}
    return _STRING.sub(lambda found: masked.get(found[0], found[0]), text)


def _list_unknown_labels(execute: Execute) -> dict[str, set[str]]:
    """Return, by deployment, the counted labels that no revision has as a class."""
    parsers = defaultdict[str, dict[str, LabelParser]](dict)
    for deployment, revision, stored, are_texts in execute(_TARGETS, {}):
        classes = from_json(stored) if isinstance(stored, str) else stored  # SQLite has no arrays
        who = {"deployment": deployment, "revision": revision}
        target = Target(**who, classes=tuple(classes), are_texts=bool(are_texts))
        parsers[deployment][revision] = parser_for(target)
    found = defaultdict[str, set[str]](set)
    for deployment, revision, label in execute(_COUNTED_LABELS, {}):
        own = parsers[deployment]
        if label != ERASED_LABEL and revision in own and is_unknown_class(label, own.values()):
            found[deployment].add(label)
    return found


def _replace_labels(labels: Collection[str], text: str) -> str:
    chunk = unpack_chunk(text)
    previous, current = (
        [ERASED_LABEL if one in labels else one for one in column]
        for column in (chunk.previous_labels, chunk.labels)
    )
    changed = chunk._replace(previous_labels=previous, labels=current)
    return text if changed == chunk else to_json(changed).decode()
