"""Compares media types, which ignore case and may have parameters."""

import re


def parse_media_type(content_type: str) -> str:
    """Return the type and subtype in lower case."""
    return content_type.partition(";")[0].strip().lower()


def is_json(content_type: str) -> bool:
    """Return whether the subtype is `json`, or ends in `+json`."""
    return re.fullmatch(r"[^/]+/([^/]+\+)?json", parse_media_type(content_type)) is not None
