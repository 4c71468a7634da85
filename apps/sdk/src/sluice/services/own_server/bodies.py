"""Reads the bodies of `--request`, which are JSON, forms or uploads, and of `--response`."""

import json
import mimetypes
import os
import re
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote_plus

import httpx
from sluice_base.text import Option, Text
from sluice_core.errors import SpecError
from sluice_package.extraction import FORM_TYPE, parse_form

from sluice.services.messages.notices import inform

MAX_BODIES: Final = 20
_JSON: Final = re.compile(r'\s*([{\["]|(-?[\d.]+|true|false)$)')


class Form(dict[str, str]):
    """A request that is not JSON. It has the fields that a relay can read."""

    def __init__(self, text: str) -> None:
        """Read `a=1&b=2`. As in curl, `photo=@FILE` uploads a file, and `@FILE` is a whole body."""
        self.is_upload = text.startswith("@") or "=@" in text
        super().__init__({} if self.is_upload else parse_form(text) or {})
        self.content_type, self.body = FORM_TYPE, text.encode()
        if text.startswith("@"):
            _, self.body, self.content_type = _read_upload(text)
        elif self.is_upload:
            pairs = (one.partition("=")[::2] for one in text.split("&"))
            parts = [
                (unquote_plus(name), _read_upload(v) if v[:1] == "@" else (None, unquote_plus(v)))
                for name, v in pairs
            ]
            encoded = httpx.Request("POST", "/", files=parts)
            self.content_type, self.body = encoded.headers["content-type"], encoded.read()


def _read_upload(value: str) -> tuple[str, bytes, str]:
    file = Path(value.removeprefix("@")).expanduser()
    return file.name, file.read_bytes(), mimetypes.guess_type(file)[0] or "application/octet-stream"


def is_upload(request: Any) -> bool:
    """Return whether a request has a file, so that no manifest stores it and no relay reads it."""
    return isinstance(request, Form) and request.is_upload


def encode_request(request: Any) -> tuple[str, bytes]:
    """Return the content type and the body."""
    if isinstance(request, Form):
        return request.content_type, request.body
    return "application/json", json.dumps(request).encode()


def read_requests(given: Any) -> list[Any]:
    """Return the JSON documents or the forms in a value, a text or a file."""
    return _read(given, "--request", allows_forms=True)


def read_responses(given: Any, *, as_text: bool) -> list[Any]:
    """Return the saved JSON responses, or the text of one."""
    if as_text:
        is_file = os.path.isfile(given := str(given))  # noqa: PTH113 - a page is too long for `Path`
        return [Path(given).read_text("utf-8-sig", "replace") if is_file else given]
    return _read(given, "--response", allows_forms=False)


def _read(given: Any, flag: str, *, allows_forms: bool) -> list[Any]:
    try:
        if not isinstance(given, str | os.PathLike):
            return [json.loads(json.dumps(given))]
        text = os.fspath(given)
        if text.startswith("@") and text.lower().endswith((".json", ".jsonl")):
            text = text[1:]  # as in `curl --data @body.json`
        is_form = allows_forms and _is_form(text) and not os.path.exists(text)  # noqa: PTH110 - a form is too long for `Path`
        if not (isinstance(given, str) and (is_form or _JSON.match(text))):
            data = Path(text).expanduser().read_bytes()
            text = data.decode(json.detect_encoding(data))
        if allows_forms and _is_form(text):
            return [Form(one) for one in text.splitlines()[:MAX_BODIES] if one.strip()]
        return _parse_documents(text)
    except (OSError, TypeError, ValueError, RecursionError) as error:
        others = ", a form such as 'a=1&photo=@FILE'" * allows_forms
        raise SpecError(
            Text("cannot read {}: {}", Option(flag), error),
            hint=f"pass one JSON body{others}, or a file with one or more",
            code="InvalidJson",
        ) from None


def _is_form(text: str) -> bool:
    return text.startswith("@") or bool(parse_form(text))


def _parse_documents(text: str) -> list[Any]:
    found: list[Any] = []
    while not found or (text.strip() and len(found) < MAX_BODIES):
        document, end = json.JSONDecoder().raw_decode(text := text.lstrip())
        found, text = [*found, document], text[end:]
    if text.strip():
        inform(f"only the first {MAX_BODIES} bodies are used")
    return found
