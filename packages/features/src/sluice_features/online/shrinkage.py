"""Refuses a fill whose source has shrunk sharply, for example while its table is being reloaded."""

from typing import Final

from sluice_base.text import Command, Text

from sluice_features.online.backend import VIEW_PREFIX, StoreError
from sluice_features.online.status import ViewStatus
from sluice_features.online.store import OnlineStore
from sluice_features.online.stream_fields import change_status

MAX_LOST_SHARE: Final = 1 / 3
MIN_LOST: Final = 5
"""A smaller loss of keys or events is accepted, because it is an ordinary edit of a small table."""


def check_count(store: OnlineStore, new: ViewStatus, before: int, after: int, unit: str) -> None:
    """Raise `StoreError` if a count has fallen sharply, and record that in the served status."""
    if before - after >= MIN_LOST and before - after > before * MAX_LOST_SHARE:
        update = {"shrinkage": f"from {before:,} {unit} to {after:,}"}
        table = VIEW_PREFIX + new.spec.digest
        change_status(store.backend, table, lambda status: status.model_copy(update=update))
        raise StoreError(describe_refusal(new.model_copy(update=update)), code="SourceShrank")


def check_recreated_topic(store: OnlineStore, new: ViewStatus) -> None:
    """Check the keys of another topic. Retention and tombstones shrink the same one by design."""
    old = store.status(new.spec)
    if old and old.stream and new.stream and old.stream.topic_id != new.stream.topic_id:
        check_count(store, new, old.keys, new.keys, "keys")


def describe_refusal(status: ViewStatus) -> str:
    """Return why the store keeps a copy that has `shrinkage`, and how to confirm the fill."""
    name = status.spec.name
    return Text(
        "view {}: the fill was refused because the source shrank {}. The store keeps the previous"
        " copy. If the source is being reloaded, fill again when it is complete. If the rows were"
        " deleted on purpose, run {}.",
        name,
        status.shrinkage,
        Command(["features", "fill", name, "--allow-shrink"]),
    )
