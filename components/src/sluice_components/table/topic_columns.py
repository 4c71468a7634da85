"""The names of the columns that hold the metadata of Kafka records."""

from typing import Final

KEY: Final = "_kafka_key"
TIMESTAMP: Final = "_kafka_timestamp"
PARTITION: Final = "_kafka_partition"
OFFSET: Final = "_kafka_offset"
METADATA: Final = (KEY, TIMESTAMP, PARTITION, OFFSET)
"""The columns that every record has in addition to its fields."""
