"""The exchanges with a model and with the ledger, which both predictors share."""

import json
import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, fields, replace
from difflib import get_close_matches
from http import HTTPStatus
from typing import Any, Final, TypeAlias
from uuid import uuid4

import httpx

from sluice_client import v2
from sluice_client.errors import InvalidInputError, SluiceError
from sluice_client.results import ModelMetadata, Prediction, Submission
from sluice_client.retries import (
    Exchange,
    Request,
    build_unexpected,
    raise_for_status,
    read_document,
    send,
)

Token: TypeAlias = str | Callable[[], str]
USER_HEADER: Final = "x-sluice-user"
SUBJECT_HEADER: Final = "x-sluice-subject"
SUBJECT_COLUMN_HEADER: Final = "x-sluice-subject-column"
FALLBACK_HEADER: Final = "x-sluice-fallback"
METADATA_SECONDS: Final = 60.0
"""How long the metadata is reused."""
METADATA_TIMEOUT_SHARE: Final = 0.25
"""The share of a prediction's timeout that its metadata request may take."""
_V2: Final = "V2 inference protocol"


@dataclass(frozen=True, slots=True)
class People:
    """The people that a request is from and about. See `Predictor.predict`."""

    user: str | int | None = None
    subject: str | int | None = None
    subject_column: str | None = None

    def build_headers(self) -> dict[str, str]:
        """Return the headers, whose values may be empty.

        Raises:
            InvalidInputError: A header cannot contain a value, which the message omits.
        """
        if isinstance(self.subject, float):
            raise InvalidInputError(
                "`subject` is a float", hint="use a string or an integer", code="InvalidSubject"
            )
        headers = {}
        names = (USER_HEADER, SUBJECT_HEADER, SUBJECT_COLUMN_HEADER)
        for header, one in zip(names, fields(self), strict=True):
            value = getattr(self, one.name)
            headers[header] = key = "" if value is None else str(value)
            if key != key.strip() or not key.isprintable():
                raise InvalidInputError(
                    f"`{one.name}` has a control character, or begins or ends with a space",
                    hint="remove it, because an HTTP header cannot contain it",
                    code="InvalidUser" if header == USER_HEADER else "InvalidSubject",
                )
        return headers


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A base URL, and the settings of the requests to it."""

    url: httpx.URL
    token: Token = field(repr=False)
    timeout: float
    retries: int

    def build_headers(self, people: People | None = None) -> dict[bytes, bytes]:
        """Return the headers for the token, the user and the subject.

        Raises:
            InvalidInputError: A header cannot contain the value, which the message omits.
        """
        token = (self.token() if callable(self.token) else self.token).strip()
        if not re.fullmatch(r"[!-~]*", token):
            raise InvalidInputError(
                "the token contains spaces or special characters",
                hint="pass only the token itself, without `Bearer`",
                code="InvalidToken",
            )
        headers = {"authorization": token and f"Bearer {token}"}
        headers |= people.build_headers() if people else {}
        return {name.encode(): value.encode() for name, value in headers.items() if value}

    def join(self, path: str) -> httpx.URL:
        """Return the URL of a path below the base URL."""
        return self.url.copy_with(path=self.url.path.rstrip("/") + path)


class ModelEndpoint:
    """One deployment. Threads can share it, because its state is replaced and never modified."""

    def __init__(self, server: Server, name: str, *, allow_extra: bool) -> None:
        self._server, self._name, self._allow_extra = server, name, allow_extra
        self._declared: Mapping[str, str] = {}
        """The inputs of all revisions seen so far, so that a rollout invalidates no field."""
        self._nested: Sequence[str] = ()
        self._inferred: Mapping[str, str] = {}
        self._subject_columns = frozenset[str]()
        self._expires = 0.0
        self._metadata_path = f"/v2/models/{name}"

    def describe(self, deadline: float | None = None) -> Exchange[ModelMetadata]:
        """Fetch the metadata. With a deadline, make only one attempt."""
        server = self._server
        request = Request(
            url=server.join(self._metadata_path),
            headers=server.build_headers(),
            deadline=deadline or time.monotonic() + server.timeout,
        )
        retries = 0 if deadline else server.retries
        response = yield from send(request, retries)
        if response.status_code == HTTPStatus.BAD_REQUEST:
            # The agent of Seldon Core 2.10 rejects every path without /infer.
            path = f"/v2/models/{self._name}/infer"
            request = replace(request, url=server.join(path))
            response = yield from send(request, retries)
            self._metadata_path = path if response.is_success else self._metadata_path
        raise_for_status(request, response)
        document = read_document(response)
        try:
            inputs = {one["name"]: one["datatype"] for one in document["inputs"]}
            parameters = document.get("parameters") or {}
            found = ModelMetadata(
                inputs=inputs,
                revision=str(parameters.get("revision", "")),
                looked_up=dict(json.loads(parameters.get("looked_up", "{}"))),
                time_input=str(parameters.get("time_input", "")),
                subject_column=str(parameters.get("subject_column", "")),
                spellings=dict(json.loads(parameters.get("spellings", "{}"))),
            )
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise build_unexpected(request, _V2) from error
        if parameters.get("engine") == "relay":
            raise InvalidInputError(
                f"{self._name} is a server with its own API; use curl or its own client, with the"
                f" base path /v2/models/{self._name}/server on the gateway",
                code="OwnApi",
            )
        optional = {found.time_input: "BYTES"} if found.time_input else {}
        self._subject_columns |= {found.subject_column}
        self.declare({**found.looked_up, **optional, **inputs})
        return found

    def declare(self, inputs: Mapping[str, str]) -> None:
        """Use these datatypes until the metadata is next fetched."""
        self._declared = {**self._declared, **inputs}
        self._nested = [name for name in self._declared if "." in name]
        self._expires = time.monotonic() + METADATA_SECONDS

    def predict(
        self,
        records: Sequence[v2.Record],
        people: People,
        request_id: str | int | None,
        probabilities: bool,
    ) -> Exchange[list[Prediction]]:
        """Send records in one request.

        The server checks for missing fields, because gates must see it if a candidate needs a
        field that applications do not send.
        """
        server, started = self._server, time.monotonic()
        if not self._declared and any(map(v2.has_nested_fields, records)):
            yield from self._refresh(started)
        if self._nested:
            records = [v2.flatten_record(one, self._nested) for one in records]
        columns, headers = v2.build_columns(records), server.build_headers(people)
        sent_id = str(uuid4()) if request_id is None else format_id(request_id, "request_id")
        fields_sent = [name for name in columns if name != people.subject_column]
        if started >= self._expires or self._find_extra(fields_sent):
            yield from self._refresh(started)
        if extra := self._find_extra(fields_sent):
            raise _describe_extra(extra, self._declared, columns)
        inputs = [
            v2.build_tensor(name, self._choose_datatype(name, values), values)
            for name, values in columns.items()
        ]
        request = Request(
            url=server.join(f"/v2/models/{self._name}/infer"),
            headers=headers,
            body={"id": sent_id, **v2.build_request(inputs, probabilities=probabilities)},
            deadline=started + server.timeout,
        )
        response = yield from send(request, server.retries)
        if response.status_code == HTTPStatus.UNPROCESSABLE_ENTITY:
            self._expires = 0.0  # a new revision may have other datatypes
        raise_for_status(request, response)
        fallback = response.headers.get(FALLBACK_HEADER, "")
        try:
            return v2.read_predictions(read_document(response), len(records), sent_id, fallback)
        except (LookupError, TypeError, ValueError, AttributeError) as error:
            raise build_unexpected(request, _V2) from error

    def _refresh(self, now: float) -> Exchange[None]:
        """Try to update the metadata. A fallback can respond even if no model has metadata."""
        self._expires = now + METADATA_SECONDS if self._declared else 0.0
        with suppress(SluiceError):
            yield from self.describe(now + self._server.timeout * METADATA_TIMEOUT_SHARE)

    def _find_extra(self, names: Collection[str]) -> list[str]:
        if self._allow_extra or not self._declared:
            return []
        return [one for one in names if not (one in self._declared or one in self._subject_columns)]

    def _choose_datatype(self, name: str, values: list[Any]) -> str:
        if name in self._declared:
            return self._declared[name]
        found = v2.infer_datatype(values) or self._inferred.get(name, "FP64")
        if self._inferred.get(name) != found:
            self._inferred = {**self._inferred, name: found}
        return found


def _describe_extra(
    extra: Sequence[str], known: Collection[str], given: Collection[str]
) -> InvalidInputError:
    missing = [name for name in known if name not in given]
    problems = []
    for name in extra:
        meant = get_close_matches(name, missing, n=1)
        advice = f"did you mean {meant[0]}?" if meant else "remove it, or pass `allow_extra=True`"
        problems.append(f"{name}: is not a field of this model; {advice}")
    return InvalidInputError("\n".join(problems), code="UnknownField")


def format_id(value: object, name: str) -> str:
    """Return an ID as text.

    Raises:
        InvalidInputError: The value is empty, or is neither text nor an integer.
    """
    if isinstance(value, float) or value is None or not str(value):
        raise InvalidInputError(
            f"`{name}` is {value!r}", hint="use a non-empty string or an integer", code="InvalidId"
        )
    return str(value)


def submit(server: Server, kind: str, record: Mapping[str, Any]) -> Exchange[Submission]:
    """Send a record to `/v1/labels` or `/v1/events`. The ledger drops duplicates of a retry."""
    request = Request(
        url=server.join(f"/v1/{kind}s"),
        headers=server.build_headers(),
        body={"records": [{**record, "at": time.time()}]},
        deadline=time.monotonic() + server.timeout,
        is_idempotent=True,
    )
    response = yield from send(request, server.retries)
    document, subject = read_document(response), f"the {kind} for {record['request_id']!r}"
    match document:
        case {"refused": [{"reason": reason} as first, *_]}:
            code = first.get("code") or "InvalidRecord"
            raise InvalidInputError(f"{subject} was rejected: {reason}", code=code)
        case {"contradictions": [{"kept": kept, "refused": refused}, *_]}:
            advice = "pass `correct=True` to replace it" if kind == "label" else "use another ID"
            raise InvalidInputError(
                f"{subject} is {refused!r}, but the ledger already has {kept!r}",
                hint=advice,
                code="ConflictingLabels" if kind == "label" else "ConflictingEvents",
            )
        case _:
            pass
    setting = {401: "ledger_token", 403: "ledger_token", 404: "ledger_url"}.get(
        response.status_code
    )
    raise_for_status(request, response, f" (check `{setting}`)" if setting else "")
    if "new" not in document:
        raise build_unexpected(request, "ledger")
    return Submission(
        new=document["new"],
        duplicate=document.get("known", 0),
        corrected=document.get("corrected", 0),
        unmatched=document.get("unanswered", 0),
        erased=document.get("erased", 0),
        unsampled=document.get("unsampled", 0),
    )
