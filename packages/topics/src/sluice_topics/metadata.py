"""The columns that hold the metadata of Kafka records, in training and in stream scoring."""

from typing import Any, Final

KEY: Final = "_kafka_key"
TIMESTAMP: Final = "_kafka_timestamp"
PARTITION: Final = "_kafka_partition"
OFFSET: Final = "_kafka_offset"
METADATA: Final = (KEY, TIMESTAMP, PARTITION, OFFSET)
"""The columns that every record has in addition to its fields."""
CHANGED_AT: Final = "_kafka_changed_at"
"""In a change topic, when a version of a row was written."""
OPERATION: Final = "_kafka_operation"
REPLACED_AT: Final = "_kafka_replaced_at"
REPLACED_BY: Final = ("_kafka_replaced_partition", "_kafka_replaced_offset")
"""The position of the record that has replaced or deleted a version."""
ALL_METADATA: Final = (*METADATA, CHANGED_AT, OPERATION, REPLACED_AT, *REPLACED_BY)
LAST_MILLISECOND: Final = 253_402_300_799_999
"""The end of the year 9999. A later timestamp was written in the wrong unit."""


def format_key(key: bytes | None) -> str | None:
    """Return a key's text, or its hexadecimal digits if it is binary, as a Java `Long` is."""
    if key is None:
        return None
    try:
        text = key.decode()
    except UnicodeDecodeError:
        return key.hex()
    return key.hex() if "\0" in text else text


def read_timestamp(message: Any) -> int | None:
    """Return a message's timestamp in milliseconds since 1970, or None if it has no valid one."""
    time: int = message.timestamp()[1]
    return time if 0 <= time <= LAST_MILLISECOND else None


def read_header(message: Any, name: str) -> bytes | None:
    """Return the first header of a message that has this name."""
    try:
        headers = message.headers()
    except (UnicodeDecodeError, SystemError):  # the client fails on a name that is not UTF-8
        return None
    return next((value for key, value in headers if key == name), None) if headers else None
