"""The messages for the output and rejected topics, and what the ledger takes from them."""

import base64
from collections.abc import Iterable, Iterator
from itertools import repeat
from typing import Any, NamedTuple

import orjson
from sluice_ledger.batch import join_subjects
from sluice_ledger.records import Prediction

from sluice_streams.scoring.batch import Results
from sluice_streams.scoring.records import MAX_KEY_BYTES, Record, Rejection

LEDGER_HEADER = "sluice-ledger"
"""Commits the ledger's entry together with the result. Its format is internal."""
MAX_QUOTED_BYTES = 64 << 10
"""Even if JSON escapes every byte, a rejection stays below Kafka's default limit of 1 MB."""
MAX_REASON_LENGTH = 4096


class Outgoing(NamedTuple):
    """A message to produce."""

    key: bytes | None
    value: bytes
    entry: bytes | None = None
    """The value of `LEDGER_HEADER`."""


def encode_results(
    results: Iterable[Results], order: Iterable[Record], owner: str, at: float
) -> list[Outgoing]:
    """Return the messages in the order of the input. Without an `owner`, they have no entry."""
    encoded: dict[int, Outgoing] = {}
    for one in results:
        encoded.update(zip(map(id, one.records), _encode(one, owner, at), strict=True))
    return [message for message in map(encoded.get, map(id, order)) if message]


def _encode(results: Results, owner: str, at: float) -> Iterator[Outgoing]:
    records, reply = results
    names = ("request_id", "revision", *reply.outputs)
    ids = [one.request_id for one in records]
    rows = zip(ids, repeat(reply.revision), *reply.outputs.values())
    values = (orjson.dumps(dict(zip(names, row, strict=True))) for row in rows)
    entries = map(orjson.dumps, list_entries(results, owner, at)) if owner else repeat(None)
    return map(Outgoing, [one.message.key() for one in records], values, entries)


def list_entries(results: Results, owner: str, at: float) -> Iterator[tuple[Any, ...]]:
    """Yield what the ledger stores about each record, for `to_prediction`."""
    records, reply = results
    columns = zip(*reply.segments.values(), strict=True)
    segments = (dict(zip(reply.segments, row, strict=True)) for row in columns)
    defaults = reply.recorded.get("subject") or repeat(None)
    subjects = list(map(join_subjects, (one.row_subject for one in records), defaults))
    return zip(
        repeat(owner),
        [one.request_id for one in records],
        repeat(reply.revision),
        reply.recorded["prediction"],
        reply.recorded["confidence"],
        repeat(at),
        segments if reply.segments else repeat(None),
        [one.subject for one in records],
        *([subjects] if any(subjects) else ()),  # older versions read only the other parts
    )


def to_prediction(entry: Any, deployment: str, *, mirrored: bool = False) -> Prediction:
    """Convert an entry.

    Raises:
        ValueError: It has the wrong length.
    """
    _, request_id, revision, prediction, confidence, at, segments, subject, *rest = entry
    (row_subject,) = rest or (None,)
    return Prediction(
        request_id=request_id,
        row=0,
        deployment=deployment,
        revision=revision,
        prediction=prediction,
        confidence=confidence,
        mirrored=mirrored,
        at=at,
        segments=segments,
        subject=subject,
        row_subject=row_subject,
    )


def encode_rejection(rejection: Rejection) -> Outgoing:
    """Return a message with the reason, the position of the record and the start of its value."""
    message = rejection.message
    key, value = message.key(), message.value()
    document = {
        "request_id": rejection.request_id,
        "code": rejection.code,
        "reason": rejection.reason[:MAX_REASON_LENGTH],
        "revision": rejection.revision,
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        **_quote(value and value[:MAX_QUOTED_BYTES]),
        "truncated": len(value or b"") > MAX_QUOTED_BYTES,
    }
    return Outgoing(key and key[:MAX_KEY_BYTES], orjson.dumps(document))


def _quote(value: bytes | None) -> dict[str, str | None]:
    try:
        return {"value": None if value is None else value.decode()}
    except UnicodeDecodeError:
        return {"value_base64": base64.b64encode(value or b"").decode()}
