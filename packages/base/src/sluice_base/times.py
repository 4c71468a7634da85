"""Formats and parses RFC 3339 timestamps, as Kubernetes stores them."""

from datetime import UTC, datetime


def format_timestamp(moment: datetime) -> str:
    """Format a time in UTC, to the second. A time without a zone is already in UTC."""
    return f"{_to_utc(moment):%Y-%m-%dT%H:%M:%SZ}"


def format_micro_timestamp(moment: datetime) -> str:
    """Like `format_timestamp`, but to the microsecond, as in the Kubernetes type MicroTime."""
    return f"{_to_utc(moment):%Y-%m-%dT%H:%M:%S.%fZ}"


def parse_timestamp(text: str) -> datetime | None:
    """Return the time, or None if the text is not a timestamp with a time zone."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    return moment if moment.tzinfo else None


def _to_utc(moment: datetime) -> datetime:
    return moment.astimezone(UTC) if moment.tzinfo else moment
