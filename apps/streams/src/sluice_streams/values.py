"""Decodes a message, and finds the row in a value from Kafka Connect or Debezium."""

from typing import Any, Final

from sluice_topics.changes import UNCHANGED, WRITES, detect_format, read_value
from sluice_topics.connect import is_wrapped
from sluice_topics.formats import VALUE_SCHEMA, BadRecord, Decoded, Decoder
from sluice_topics.metadata import read_header

_DELETED: Final = BadRecord(
    code="RowDeleted", reason="The change event is a deletion without a row"
)


def read_fields(message: Any, decoder: Decoder, *, keep_envelope: bool = False) -> Decoded:
    """Return the fields of a message's row. A value that Debezium has left out is absent.

    With `keep_envelope`, a model that was trained without `changes` still finds its inputs.

    Raises:
        TopicError: The schema registry is unavailable.
    """
    fields = decoder.decode(message.value(), read_header(message, VALUE_SCHEMA))
    if isinstance(fields, BadRecord) or (kind := detect_format(fields)) is None:
        return fields
    change = read_value(message, decoder, kind)
    if isinstance(change, BadRecord):
        return change
    if change.operation not in WRITES:
        return _DELETED
    row = change.fields
    if keep_envelope and is_wrapped(fields):
        row = {"payload": fields["payload"]} | row
    elif keep_envelope:
        row = fields | row
    return {name: cell for name, cell in row.items() if cell != UNCHANGED}
