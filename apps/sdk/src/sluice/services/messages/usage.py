"""Rejects options that are invalid or contradict each other."""

from collections.abc import Mapping

from sluice.errors import InvalidInputError


class UsageError(InvalidInputError):
    """The options of an operation are invalid. The message names them as command-line flags."""


def check_usage(mistakes: Mapping[str, object]) -> None:
    """Raise a `UsageError` with the first message whose condition is true."""
    for message in (message for message, is_made in mistakes.items() if is_made):
        raise UsageError(message, code="InvalidOptions")
