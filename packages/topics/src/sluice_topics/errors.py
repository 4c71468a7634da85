"""The error of this unit."""

from typing import Final

from sluice_base.errors import CodedError

_TEMPORARY: Final = frozenset({"BrokerUnavailable", "SchemaRegistryUnavailable"})


class TopicError(CodedError):
    """A topic cannot be used. The message names the cause and the remedy, and no record's data."""

    @property
    def is_temporary(self) -> bool:
        """Whether a retry can succeed without a change of configuration."""
        return self.code in _TEMPORARY
