"""Remembers which deployments use the same request IDs.

The database cannot show that a deployment has predicted a row outside its sample. Once two
deployments have predicted the same row, any row of one may therefore be a row of the other.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import permutations
from typing import Final

from sluice_ledger.aggregate.commit_rows import ExistingRows
from sluice_ledger.batch import RecordBatch
from sluice_ledger.own_documents import PUT_DOCUMENT
from sluice_ledger.scopes import strip_namespace
from sluice_ledger.snapshot import Execute

_KIND: Final = "shared-ids"
"""An empty document of a deployment, named by the other one. The API does not expose it."""
_PAIRS: Final = "SELECT deployment, name FROM document WHERE kind = :kind"


def record_sharing(
    execute: Execute, existing: ExistingRows, batches: Sequence[RecordBatch], now: float
) -> None:
    """Record the deployments that have a stored or new prediction of the same row."""
    users = defaultdict[tuple[str, int], set[str]](set)
    for key, answers in existing.answers.items():
        users[key].update(one.deployment for one in answers.values())
    for one in (one for batch in batches for one in batch.predictions):
        users[one.request_id, one.row].add(one.deployment)
    pairs = {pair for own in users.values() if len(own) > 1 for pair in permutations(own, 2)}
    for deployment, other in sorted(pairs):
        values = {"kind": _KIND, "deployment": deployment, "name": other}
        execute(PUT_DOCUMENT, {**values, "body": "", "now": now})


def find_hidden_users(execute: Execute, is_sampled: Callable[[str], bool]) -> dict[str, set[str]]:
    """Return `ExistingRows.hidden_users`."""
    found: dict[str, set[str]] = {}
    for deployment, other in execute(_PAIRS, {"kind": _KIND}):
        if is_sampled(strip_namespace(other)):
            found.setdefault(deployment, set()).add(other)
    return found
