"""Drafts `model.identity`, with which Sluice detects another model behind a URL."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from sluice_core.api.server import MAX_PROBE_LENGTH, MAX_PROBES

from sluice.services.messages.notices import inform
from sluice.services.messages.text import format_count
from sluice.services.own_server.bodies import encode_request, is_upload
from sluice.services.own_server.options import Server
from sluice.services.own_server.probe import Answer

_VERSION: Final = re.compile(
    r"(?ai)([\w.-]{0,64}[_.-])?model[_.-]?(version|revision|sha|hash|digest)"
)
"""A plain `version` often belongs to the application, which can change without its model."""


def draft_identity(
    given: Server, requests: Sequence[Any], servers: Sequence[Sequence[Answer]]
) -> dict[str, Any]:
    """Return where every server names one version, and probes if requests may be repeated."""
    if given.image:
        return {}
    constant = (set.intersection(*(set(_list_versions(one)) for one in own)) for own in servers)
    places = set.intersection(*({one[:2] for one in found} for found in constant))
    identity: dict[str, Any] = dict(sorted(places)[-1:])  # a header also covers streams
    for kind, place in identity.items():
        inform(f"identity: the {kind} `{place}`")
    texts = (encode_request(one)[1].decode() for one in requests if not is_upload(one))
    bodies = [one for one in texts if len(one) <= MAX_PROBE_LENGTH][:MAX_PROBES]
    if given.allow_mirroring and bodies:
        inform(f"identity: each server gets {format_count(len(bodies), 'probe')} per minute")
        identity["probes"] = bodies
    return identity


def _list_versions(answer: Answer) -> Iterator[tuple[str, str, str]]:
    for kind, values in (
        ("header", answer.headers.items()),
        ("field", _list_fields(answer.document)),
    ):
        yield from ((kind, name, str(one)) for name, one in values if _VERSION.fullmatch(name))


def _list_fields(document: Any) -> Iterator[tuple[str, Any]]:
    for key, value in document.items() if isinstance(document, dict) else ():
        if key.isidentifier():
            yield from [(key, value)] if isinstance(value, str | int | float) else ()
            yield from ((f"{key}.{name}", one) for name, one in _list_fields(value))
