"""The tables of recorded inputs, in the SQL that both databases have.

`input_block` has the rows as JSON columns, which only a read or an erasure parses. `input_request`
finds the blocks of a request. Inputs can outlive predictions and labels, so `input_label` and
`input_subject` keep copies of their labels and of the links to their subjects. `recording` has each
deployment's policy and totals. Every change requires the writer lock.
"""
# ruff: noqa: S608 - all statements are built from constants

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import Any, Final

from pydantic_core import from_json, to_json

from sluice_ledger.aggregate.commit_rows import CommitRows
from sluice_ledger.batch import ALL_ROWS
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.records import SHARED
from sluice_ledger.scopes import covers
from sluice_ledger.snapshot import OWNED, Execute, Rows

Key = tuple[str, int]
Places = Mapping[Key, Sequence[tuple[int, str]]]
"""The number and deployment of the blocks that have each row."""

BLOCK_COLUMNS: Final = "sequence, deployment, head, requests, subjects, body"
_INDEX_BYTES: Final = 40
"""The approximate size of a row in `input_request`, apart from its request ID and row numbers."""
_AT_ONCE: Final = 100
"""The most blocks that are searched in a statement."""
_ADD_BLOCK = """
INSERT INTO input_block (deployment, arrived, at, size, row_count, head, subjects, requests, body)
VALUES (:deployment, :now, :at, :size, :count, :head, :subjects, :requests, :body)
RETURNING sequence
"""
_REWRITE_BLOCK = """
UPDATE input_block SET at = :at, size = :size, row_count = :count, subjects = :subjects,
    requests = :requests, body = :body
WHERE sequence = :block
"""
_ADD_REQUESTS = """
INSERT INTO input_request SELECT {first}, :block, :deployment, {third} FROM {rows} ORDER BY 1
"""
_REQUESTS = """
SELECT request_id, block, deployment, row_list FROM input_request WHERE request_id {texts}
"""
_DELETE_REQUESTS = "DELETE FROM input_request WHERE request_id {texts} AND block = :block"
_ADD_LABELS = """
INSERT INTO input_label
SELECT CAST({first} AS bigint), {second}, CAST({third} AS integer), {fourth}, {fifth}
FROM {rows} WHERE true ON CONFLICT DO NOTHING RETURNING block
"""
_LABELLED = "SELECT request_id, row_index FROM input_label WHERE block = :block"
_DELETE_LABELS = """
DELETE FROM input_label WHERE (block, request_id, row_index) IN (
    SELECT CAST({first} AS bigint), {second}, CAST({third} AS integer) FROM {rows}
) RETURNING block
"""
_LINK = """
INSERT INTO input_subject SELECT block, decode({first}, 'hex'), request_id
FROM {rows} CROSS JOIN input_request WHERE request_id = {second} ON CONFLICT DO NOTHING
"""
_UNLINK = "DELETE FROM input_subject WHERE block = :block AND request_id {texts}"
_SUBJECTS = f"""
SELECT sequence, subjects FROM input_block WHERE sequence > :block AND subjects IS NOT NULL
ORDER BY sequence LIMIT {_AT_ONCE}
"""


@dataclass(frozen=True, slots=True)
class InputIndex:
    """The recorded inputs as one transaction sees them."""

    execute: Execute
    fragments: Mapping[str, str]
    """See `SubjectDialect.fragments`."""

    def run(self, statement: str, rows: Collection[Any], **values: Any) -> Rows:
        """Run a statement with the fragments of the dialect, unless there are no rows."""
        if not rows:
            return ()
        encoded = to_json(list(rows), bytes_mode="hex").decode()
        return self.execute(statement.format(**self.fragments), {"rows": encoded, **values})

    def locate(self, keys: Iterable[Key]) -> Places:
        """Return the blocks of those rows that are stored. `ALL_ROWS` selects a whole request."""
        wanted, found = defaultdict(set), defaultdict(list)
        for request, row in keys:
            wanted[request].add(row)
        for request, block, deployment, listed in self.run(_REQUESTS, wanted):
            rows = from_json(listed)
            for row in rows if ALL_ROWS in wanted[request] else wanted[request].intersection(rows):
                found[request, row].append((block, deployment))
        return dict(found)

    def load(self, number: int) -> InputBlock:
        """Return a stored block, whose subjects are keyed digests."""
        query = f"SELECT {BLOCK_COLUMNS} FROM input_block WHERE sequence = :block"
        return parse_block(self.execute(query, {"block": number})[0])

    def add(self, block: InputBlock, now: float) -> None:
        """Store a block whose rows are all new, and whose requests are distinct."""
        values = _format_block(block)
        ((number,),) = self.execute(_ADD_BLOCK, {**values, "now": now})
        self._index(number, values)

    def link(self, links: Collection[Sequence[Any]]) -> None:
        """Keep those pairs of keyed digest and request ID whose request is recorded."""
        self.run(_LINK, [tuple(one) for one in links])

    def write_labels(self, commit: CommitRows, places: Places) -> None:
        """Copy a commit's labels and corrections, given the blocks of their rows."""
        dropped = self.locate(key[:2] for key in commit.dropped)
        self._delete_labels(commit.dropped, dropped)
        if not places:
            return
        self.add_labels([(*one[1:4], *one[5:]) for one in commit.list_label_rows()], places)
        # A correction is a new label to the ledger if the original one has expired.
        late = (one for _, one in commit.labels if one.correction)
        latest = {
            (one.request_id, one.row, commit.find_scope(one)): one
            for one in (*late, *commit.corrections)
        }
        self._delete_labels(latest, places)
        self.add_labels(
            [(*key[:2], one.label, one.by, key[2]) for key, one in latest.items()], places
        )

    def add_labels(self, labels: Rows, places: Places) -> None:
        """Store each request ID, row, label and author in its scope, unless the row has a label."""
        by_scope = defaultdict(list)
        for *label, scope in labels:
            by_scope[scope].append(label)
        for scope in sorted(by_scope, reverse=True):  # the labels of single deployments come first
            self._change_labels(_ADD_LABELS, by_scope[scope], places, scope)

    def _delete_labels(self, keys: Collection[tuple[str, int, str]], places: Places) -> None:
        for scope in {key[2] for key in keys}:
            self._change_labels(
                _DELETE_LABELS, [key[:2] for key in keys if key[2] == scope], places, scope
            )

    def erase(self, keys: Iterable[Key]) -> int:
        """Delete rows or whole requests from their blocks, and return the number of rows."""
        places = self.locate(keys)
        self._change_labels(_DELETE_LABELS, places, places)
        for number in {number for own in places.values() for number, _ in own}:
            block = self.load(number)
            self._replace(number, take_rows(block, [key not in places for key in list_keys(block)]))
        return sum(map(len, places.values()))

    def find_subjects(self, digests: Collection[bytes]) -> list[tuple[bytes, str, int]]:
        """Return the keyed digest, request ID and row wherever a block names one of the digests.

        This reads the digests of all blocks, because an index would slow down every request.
        """
        wanted, last = {one.hex() for one in digests}, 0
        found: list[tuple[bytes, str, int]] = []
        while page := self.execute(_SUBJECTS, {"block": last}):
            last = page[-1][0]
            numbers = [number for number, text in page if not wanted.isdisjoint(text.split('"'))]
            found += (
                (bytes.fromhex(digest), *key)
                for block in map(self.load, numbers)
                for column in block.subjects
                for digest, key in zip(column, list_keys(block), strict=True)
                if digest in wanted
            )
        return found

    def evict(self, number: int, block: InputBlock, mask: Sequence[bool]) -> int:
        """Thin a loaded block to the rows that the mask selects, and return its new size."""
        rest = take_rows(block, mask)
        if labelled := self.execute(_LABELLED, {"block": number}):
            gone = set(map(tuple, labelled)).difference(list_keys(rest))
            places = dict.fromkeys(gone, ((number, block.deployment),))
            self._change_labels(_DELETE_LABELS, gone, places)
        self._count(block.deployment, evicted=mask.count(False))
        return self._replace(number, rest)

    def delete(self, number: int) -> None:
        """Delete a block with its labels."""
        self._unindex(number)
        own = {"block": number}
        self.execute("DELETE FROM input_subject WHERE block = :block", own)
        labels = self.execute("DELETE FROM input_label WHERE block = :block RETURNING block", own)
        ((deployment,),) = self.execute(
            "DELETE FROM input_block WHERE sequence = :block RETURNING deployment", own
        )
        self._count(deployment, labelled=-len(labels))

    def _replace(self, number: int, rest: InputBlock) -> int:
        if not rest.requests:
            self.delete(number)
            return 0
        gone = self._unindex(number) - {request for request, _, _ in rest.requests}
        self.run(_UNLINK, gone, block=number)
        values = _format_block(rest)
        self.execute(_REWRITE_BLOCK, {**values, "block": number})
        self._index(number, values)
        return int(values["size"])

    def _index(self, number: int, values: Mapping[str, Any]) -> None:
        added = {"block": number, "deployment": values["deployment"], "rows": values["requests"]}
        self.execute(_ADD_REQUESTS.format(**self.fragments), added)
        self._count(values["deployment"], size=values["size"], row_count=values["count"])

    def _unindex(self, number: int) -> set[str]:
        query = "SELECT deployment, size, row_count, requests FROM input_block WHERE sequence = :n"
        ((deployment, size, rows, listed),) = self.execute(query, {"n": number})
        requests = {request for request, _, _ in from_json(listed)}
        self.run(_DELETE_REQUESTS, requests, block=number)
        self._count(deployment, size=-size, row_count=-rows)
        return requests

    def _change_labels(
        self, statement: str, labels: Iterable[Sequence[Any]], places: Places, scope: str = SHARED
    ) -> None:
        placed = [
            (place, one)
            for one in labels
            for place in places.get((one[0], one[1]), ())
            if covers(scope, place[1])
        ]
        owners = dict(place for place, _ in placed)
        changed = self.run(statement, [(block, *one) for (block, _), one in placed])
        for deployment, count in Counter(owners[block] for (block,) in changed).items():
            self._count(deployment, labelled=count if statement == _ADD_LABELS else -count)

    def _count(self, deployment: str, **changes: int) -> None:
        sums = ", ".join(f"{name} = {name} + :{name}" for name in changes)
        values = {"deployment": deployment, **changes}
        self.execute(f"UPDATE recording SET {sums} WHERE {OWNED}", values)


def list_keys(block: InputBlock) -> list[Key]:
    """Return the request ID and row of each row in a block."""
    return [(request, row) for request, _, rows in block.requests for row in rows]


def take_rows(block: InputBlock, mask: Sequence[bool]) -> InputBlock:
    """Return a block with only the rows that the mask selects."""
    if all(mask):
        return block
    flags = iter(mask)
    requests = [(name, at, list(compress(rows, flags))) for name, at, rows in block.requests]
    columns = {name: list(compress(cells, mask)) for name, cells in from_json(block.body).items()}
    return replace(
        block,
        requests=[one for one in requests if one[2]],
        body=to_json(columns).decode(),
        subjects=[list(compress(column, mask)) for column in block.subjects],
    )


def parse_block(stored: Sequence[Any]) -> InputBlock:
    """Return the block that `BLOCK_COLUMNS` selects."""
    _, deployment, head, requests, subjects, body = stored
    return InputBlock(
        deployment=deployment,
        requests=from_json(requests),
        subjects=from_json(subjects or "[]"),
        body=body,
        **from_json(head),
    )


def _format_block(block: InputBlock) -> dict[str, Any]:
    head = to_json({"revision": block.revision, "types": block.types, "withheld": block.withheld})
    requests, subjects = to_json(block.requests), to_json(block.subjects)
    body = len(block.body if block.body.isascii() else block.body.encode())
    index = len(requests) + _INDEX_BYTES * len(block.requests)
    return {
        "deployment": block.deployment,
        "at": min(at for _, at, _ in block.requests),
        "size": len(head) + len(requests) + len(subjects) + body + index,
        "count": block.count_rows(),
        "head": head.decode(),
        "subjects": subjects.decode() if block.subjects else None,
        "requests": requests.decode(),
        "body": block.body,
    }
