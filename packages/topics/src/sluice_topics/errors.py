"""The error of this unit."""

from typing import Final

_TEMPORARY: Final = frozenset({"BrokerUnavailable", "SchemaRegistryUnavailable"})


class TopicError(Exception):
    """A topic cannot be used. The message names the cause and the remedy, and no record's data."""

    def __init__(self, message: str, *, code: str) -> None:
        super().__init__(message)
        self.code = code
        """Stable identifier of the cause. The message may change between releases."""

    @property
    def is_temporary(self) -> bool:
        """Whether a retry can succeed without a change of configuration."""
        return self.code in _TEMPORARY
