"""The segments of one prediction as the JSON text that both databases store."""

from collections.abc import Mapping
from functools import lru_cache

from pydantic_core import from_json, to_json

from sluice_ledger.segments import REPLACED_KEY


def format_tags(segments: Mapping[str, str] | None) -> str | None:
    """Return the stored text, or None for a prediction without segments."""
    return to_json(dict(segments)).decode() if segments else None


@lru_cache(maxsize=4096)
def parse_tags(text: str | None) -> Mapping[str, str] | None:
    """Return the segments of a stored text. The result is shared and must not be modified."""
    return None if text is None else dict(from_json(text))


def list_replacements(text: str | None) -> list[str]:
    """Return what clients got instead of predictions, given the tags of a row or of a block."""
    found = from_json(text).get(REPLACED_KEY, ()) if text else ()
    return [one[1:] for one in ([found] if isinstance(found, str) else found) if one]
