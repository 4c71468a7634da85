"""Reads a sample request and its response, and finds their rows, predictions and scores.

Whatever one response cannot show is an error that names the option to pass.
"""

import json
import mimetypes
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import unquote_plus

import httpx
from sluice_base.text import Option, Text, join_texts
from sluice_core.errors import SpecError
from sluice_package.extraction import (
    FORM_TYPE,
    Expression,
    PredictionReader,
    UnreadableBodyError,
    count_rows,
    parse_form,
)

from sluice.services.messages.notices import inform, warn
from sluice.services.own_server.options import Server

BINARY: Final = 2
_FORMATS: Final = ("instances", "inputs", "dataframe_records", "dataframe_split")
"""MLflow and TensorFlow Serving accept several of these, so other callers may use another one."""
_PREDICTION: Final = re.compile(r"(?i)^(y_?)?pred|label|class|^(outputs?|results?|)$")
_SCORE: Final = re.compile(r"(?i)prob|score|confidence|likelihood")
_METADATA: Final = re.compile(
    r"(?i)version|latency|elapsed|threshold|timestamp|logit|_ms$"
    r"|^(id|request_?id|model_?(name|id)?|status_?code|success|ok|parameters|meta(data)?)$"
)
_HIGHEST: Final = "max_by(@, &score)"
_DEPTH, _SHOWN = 6, 8

MAX_BODIES: Final = 20
_JSON: Final = re.compile(r'\s*([{\["]|(-?[\d.]+|true|false)$)')


class _Field(NamedTuple):
    expression: str
    name: str
    value: Any


def ask_for(problem: str, hint: str) -> SpecError:
    """Return the error for something that only the user knows."""
    return SpecError(problem, hint=hint, code="MissingArgument")


def detect_rows(request: Any, response: Any) -> str:
    """Return the expression for the rows of a request."""
    options = list(_list_row_options(request, "", _DEPTH))
    counts = {n for one in _list_fields(response, "", "", _DEPTH) for n in _list_counts(one.value)}
    fitting = [one for one in options if count_rows(_select(one, request)) in counts] or options
    if len(fitting) > 1:
        raise ask_for(
            "the request does not show which part has the rows", _offer("--rows", fitting)
        )
    return fitting[0]


def _list_row_options(value: Any, path: str, depth: int) -> Iterator[str]:
    if not isinstance(value, dict) or not depth:
        is_flat = isinstance(value, list) and any(isinstance(one, int | float) for one in value)
        yield from ([f"[{path or '@'}]"] if is_flat else [])
        yield path or "@"
        return
    keys = [key for key in _FORMATS if key in value and not path]
    inner = [key for key, one in value.items() if one and isinstance(one, list | dict)]
    if keys and not _has_tensors(value[keys[0]]):
        yield from _list_row_options(value[keys[0]], " || ".join(_FORMATS), 0)
    elif keys or len(value) == len(inner) == 1:
        key = (keys or inner)[0]
        yield from _list_row_options(value[key], _join(path, key), depth - 1)
    else:
        yield path or "@"
        is_table = all(isinstance(one, list) for one in value.values())
        for key in () if is_table else inner:
            yield from _list_row_options(value[key], _join(path, key), depth - 1)


def _list_counts(value: Any) -> set[int]:
    """Return the possible numbers of rows. Numbers that add up to 1 may belong to one row."""
    is_flat = isinstance(value, list) and all(type(one) is float for one in value)
    return {count_rows(value), *([1] if is_flat and round(sum(value), 1) == 1 else [])}


def _list_fields(document: Any, path: str, name: str, depth: int) -> Iterator[_Field]:
    try:
        value = _select(path or "@", document)
    except UnreadableBodyError:
        return
    first = value[0] if value and isinstance(value, list) else value
    if _has_tensors(value):
        for one in value:
            quoted = str(one["name"]).replace("'", r"\'")
            yield _Field(f"{path}[?name=='{quoted}'] | [0]", str(one["name"]), one)
    elif first and isinstance(first, list) and _is_ranked(first[0]):
        yield from _list_fields(document, f"map(&{_HIGHEST}, {path or '@'})", name, depth)
    else:
        is_object = isinstance(first, dict)
        values = list(first.values()) if is_object else []
        if not is_object or (values[1:] and all(isinstance(one, int | float) for one in values)):
            yield _Field(path or "@", name, value)
        each = "[*]" if isinstance(value, list) and "[*]" not in path else ""
        for key in first if is_object and depth else ():
            if not _METADATA.search(key):
                yield from _list_fields(document, _join(path + each, key), key, depth - 1)


def detect_response(
    given: Server, document: Any, rows: int, classes: Sequence[str], name: str
) -> dict[str, str]:
    """Return the expressions of `model.response` for the deployment with this name."""
    found = {key: getattr(given, key) for key in ("prediction", "score", "confidence")}
    is_ranking = rows == 1 and isinstance(document, list) and len(document) > 1
    root = _HIGHEST if is_ranking and _is_ranked(document[0]) else ""
    fields = list(_list_fields(document, root, "", _DEPTH))

    def select(role: str) -> list[_Field]:
        free = (one for one in fields if one.expression not in found.values())
        readers = (
            (one, {"classes": classes, "prediction": found["prediction"], role: one.expression})
            for one in free
        )
        return [one for one, response in readers if _can_read(response, document, rows)]

    if not given.prediction:
        names = {name.lower(), given.target.lower()}
        found["prediction"] = _choose_prediction(select("prediction"), fields, classes, names)
    if classes and not (given.score or given.confidence):
        confidences = select("confidence") if found["prediction"] else []
        found |= _choose_score(given, select("score"), confidences, rows)
    if not (found["prediction"] or found["score"]):
        shown = "; ".join(f"{one.expression} is {_preview(one.value)}" for one in fields[:_SHOWN])
        wanted = f"class ({', '.join(classes[:_SHOWN])})" if classes else "number"
        raise ask_for(
            f"the response has no {wanted} for each of the request's rows ({rows}):"
            f" {shown or _preview(document)}",
            Text("pass {--prediction}, or correct {--classes} or {--rows}"),
        )
    return {key: expression for key, expression in found.items() if expression}


def _choose_prediction(
    readable: list[_Field], fields: list[_Field], classes: Sequence[str], names: set[str]
) -> str:
    readable = [one for one in readable if not (classes and _SCORE.search(one.name))]
    known = [one for one in readable if _PREDICTION.search(one.name) or one.name.lower() in names]
    chosen = known or readable
    if not chosen:
        return ""
    value = _find_first(chosen[0].value)
    is_alone = sum(not isinstance(_find_first(one.value), dict | str) for one in fields) == 1
    may_be_score = len(classes) == BINARY and type(value) is float and value in {0, 1} and is_alone
    if chosen[1:] or may_be_score or not (known or is_alone or (classes and type(value) is str)):
        hint = _offer("--prediction", [one.expression for one in chosen])
        hint += Text(", or {--score} if it is a probability") if classes else ""
        raise ask_for("one response does not show which value is the prediction", hint)
    return chosen[0].expression


def _choose_score(
    given: Server, scores: list[_Field], confidences: list[_Field], rows: int
) -> dict[str, str]:
    options = [
        one
        for one in scores or confidences
        if _SCORE.search(one.name) or isinstance(_find_first(one.value), float | dict)
    ]
    complete = [one for one in options if one in scores and not is_single(one.value, rows)]
    if len(complete) == 1:
        return {"score": complete[0].expression}
    if not options:
        return {}
    expressions = [one.expression for one in options]
    if confidences and _HIGHEST in expressions[0]:
        return {"confidence": expressions[0]}
    hints = [_offer("--score", expressions) + Text(" if it is that of the class in {--positive}")]
    hints = hints if scores else []
    if confidences:
        hints.append(_offer("--confidence", expressions) + " if it is that of the predicted class")
    problem = f"one response does not show which class `{expressions[0]}` is the probability of"
    if not given.prediction:
        hints += [Text("pass only {--prediction} to ignore it")] if confidences else []
        raise ask_for(problem, join_texts(", or ", hints))
    warn(Text("probabilities are not judged, because {}; {}", problem, join_texts(", or ", hints)))
    return {}


def is_single(score: Any, rows: int) -> bool:
    """Return whether a selected score has one number for each row, instead of one per class."""
    score = score["data"] if _has_tensors([score]) else score
    first = score[0] if score and isinstance(score, list) else score
    if isinstance(first, list | dict):
        return isinstance(first, list) and len(first) == 1
    return count_rows(score) == rows


def has_class_names(score: Any) -> bool:
    """Return whether a selected score names the class of each probability."""
    return isinstance(_find_first(score), dict)


def _can_read(response: Mapping[str, Any], document: Any, rows: int) -> bool:
    try:
        PredictionReader(response).read(document, {rows})
    except UnreadableBodyError:
        return False
    return True


def _find_first(value: Any) -> Any:
    value = value["data"] if _has_tensors([value]) else value
    while value and isinstance(value, list):
        value = value[0]
    return value


def _has_tensors(value: Any) -> bool:
    items = value if value and isinstance(value, list) else [None]
    return all(isinstance(one, dict) and one.keys() >= {"name", "shape", "data"} for one in items)


def _is_ranked(value: Any) -> bool:
    """Hugging Face can return every class of a row in this form."""
    return isinstance(value, dict) and value.keys() == {"label", "score"}


def _select(expression: str, document: Any) -> Any:
    return Expression("the expression", expression).select(document)


def _join(path: str, key: str) -> str:
    name = key if key.isascii() and key.isidentifier() else json.dumps(key)
    return f"{path}.{name}" if path else name


def _offer(flag: str, expressions: Sequence[str]) -> Text:
    return "pass " + join_texts(" or ", (Option(flag, one) for one in expressions[:_SHOWN]))


def _preview(value: Any) -> str:
    return json.dumps(value["data"] if _has_tensors([value]) else value)[:60]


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
