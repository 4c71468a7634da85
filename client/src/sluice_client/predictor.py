"""The synchronous and the asynchronous client for one deployment."""

import asyncio
import math
import os
import re
import time
import warnings
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Final, Generic, Self, TypeVar

import httpx

from sluice_client.connections import Connections, Http
from sluice_client.endpoints import ModelEndpoint, People, Server, Token, format_id, submit
from sluice_client.errors import InvalidInputError, SluiceWarning
from sluice_client.results import ModelMetadata, Prediction, Submission
from sluice_client.retries import Exchange, Outcome, Request
from sluice_client.v2 import Record, to_json_value

TIMEOUT_SECONDS: Final = 30.0
"""Longer than the gateway's timeouts. Gates can miss a request that the client abandons."""
T = TypeVar("T")


class _Base(Generic[Http]):
    _kind: type[Http]

    def __init__(  # noqa: PLR0913 - the options are keyword arguments
        self,
        url: str,
        name: str,
        *,
        token: Token | None = None,
        timeout: float = TIMEOUT_SECONDS,
        retries: int = 2,
        allow_extra: bool = False,
        inputs: Mapping[str, str] | None = None,
        ledger_url: str | None = None,
        ledger_token: Token | None = None,
        http_client: Http | None = None,
    ) -> None:
        if not 0 < timeout < math.inf or retries < 0:
            raise InvalidInputError(
                "`timeout` must be a positive number of seconds, and `retries` at least 0",
                code="InvalidValue",
            )
        if not re.fullmatch(r"\w[\w.-]*", name):
            raise InvalidInputError(
                "`name` must be the name of a deployment, as in"
                ' `Predictor("http://127.0.0.1:9000", "churn")`',
                code="InvalidName",
            )
        self.name = name
        self._server = Server(
            url=parse_url(url, "url"),
            token=os.environ.get("SLUICE_TOKEN", "") if token is None else token,
            timeout=timeout,
            retries=retries,
        )
        self._model = ModelEndpoint(self._server, name, allow_extra=allow_extra)
        if inputs:
            self._model.declare(inputs)
        self._ledger_url, self._ledger_token = ledger_url, ledger_token
        self._pools: Connections[Http] = Connections(self._kind, self._server.url, http_client)

    def __repr__(self) -> str:  # type: ignore[explicit-override]  # needs Python 3.12
        url = self._server.url.copy_with(userinfo=b"")
        return f"{type(self).__name__}({str(url)!r}, {self.name!r})"

    @cached_property
    def _ledger(self) -> Server:
        url = self._ledger_url or os.environ.get("SLUICE_LEDGER_URL")
        return Server(
            url=parse_url(url, "ledger_url") if url else self._server.url,
            token=read_ledger_token if self._ledger_token is None else self._ledger_token,
            timeout=self._server.timeout,
            retries=self._server.retries,
        )

    def _label(
        self, request: Prediction | str | int, label: Any, row: int, correct: bool, shared: bool
    ) -> Exchange[Submission]:
        fields = {"label": label, "correction": correct}
        return self._submit("label", request, row, fields, shared)

    def _event(
        self,
        request: Prediction | str | int,
        name: str,
        value: float,
        event_id: str | int,
        row: int,
        shared: bool,
    ) -> Exchange[Submission]:
        fields = {"event_id": format_id(event_id, "event_id"), "name": name, "value": value}
        return self._submit("event", request, row, fields, shared)

    def _submit(
        self,
        kind: str,
        request: Prediction | str | int,
        row: int,
        fields: Mapping[str, Any],
        shared: bool,
    ) -> Exchange[Submission]:
        if isinstance(request, Prediction):
            if request.fallback:
                raise InvalidInputError(
                    f"a fallback responded to {request.request_id!r}, so the ledger has no"
                    f" prediction for this {kind}",
                    hint="skip predictions whose `fallback` is set",
                    code="UnknownRequestId",
                )
            row, request = request.row, request.request_id
        record = {"request_id": format_id(request, "request"), "row": row, **fields}
        for name, value in record.items():
            if (plain := to_json_value(value, name)) is None:
                raise InvalidInputError(
                    f"`{name}` is missing",
                    hint=f"send the {kind} when it is known",
                    code="EmptyValue",
                )
            record[name] = plain
        result = yield from submit(
            self._ledger, kind, {**record, "deployment": "*" if shared else self.name}
        )
        if result.unmatched:
            # The text is constant, so that Python shows it once for each line of the application.
            warnings.warn(
                f"the {kind} was stored, but matches no prediction yet; unless the prediction was"
                " made in the last few seconds, check the request ID, and that the prediction is"
                " not older than the ledger's retention (ledger.settings.retentionDays)",
                SluiceWarning,
                stacklevel=4,
            )
        return result


class Predictor(_Base[httpx.Client]):
    """Requests predictions from one deployment, and sends their labels and business events.

    Create one predictor and reuse it. Threads and forked processes can share it.

    Args:
        url: The base URL of the gateway, such as `http://127.0.0.1:9000`.
        name: The name of the deployment.
        token: An API token or a JWT, or a function that returns the current one. Defaults to
            `SLUICE_TOKEN`.
        timeout: The seconds that a call may wait for the server, including retries.
        retries: The maximum number of retries. A prediction is retried only if no model received
            it: after a connection failure, HTTP 429, or HTTP 503 with `Retry-After`.
        allow_extra: Whether to send fields that the model does not have, instead of raising an
            exception. Set it if a later revision may add or drop inputs.
        inputs: The `inputs` of an earlier `metadata()` call. With them, a short-lived predictor
            sends no metadata request, which an error gate in a cluster would count as a success.
        ledger_url: The base URL for labels and events. Defaults to `SLUICE_LEDGER_URL`, or `url`.
        ledger_token: The ledger's token, or a function that returns it. Defaults to the file in
            `SLUICE_LEDGER_TOKEN_FILE`, or `SLUICE_LEDGER_TOKEN`.
        http_client: An `httpx.Client` with your own TLS or proxy settings. You must close it.
    """

    _kind = httpx.Client

    def predict(
        self,
        record: Record,
        *,
        user: str | int | None = None,
        subject: str | int | None = None,
        subject_column: str | None = None,
        request_id: str | int | None = None,
        probabilities: bool = False,
    ) -> Prediction:
        """Return the prediction for one record.

        Args:
            record: The value of each input, by name. None and NaN are missing values.
            user: The ID of the end user, who then stays on one revision during a rollout.
            subject: The person that the record is about, for erasure, if that is not the user.
            subject_column: The field with each record's subject. The model need not use it.
            request_id: A unique ID that a label can refer to later. Defaults to a random UUID.
            probabilities: Whether to add `outputs["probabilities"]`.

        Raises:
            InvalidInputError: A field is missing, is unknown or has an invalid value.
            NotFoundError: The deployment does not exist.
            AccessError: The token is missing or invalid.
            UnavailableError: The server is unreachable, overloaded or too slow.
            SluiceError: The model failed.
        """
        people = People(user, subject, subject_column)
        return self._run(self._model.predict([record], people, request_id, probabilities))[0]

    def predict_many(
        self,
        records: Iterable[Record],
        *,
        user: str | int | None = None,
        subject: str | int | None = None,
        subject_column: str | None = None,
        request_id: str | int | None = None,
        probabilities: bool = False,
    ) -> list[Prediction]:
        """Send several records in one request. The predictions share an ID and differ in `row`."""
        people = People(user, subject, subject_column)
        return self._run(self._model.predict(list(records), people, request_id, probabilities))

    def metadata(self) -> ModelMetadata:
        """Return the names and datatypes of the model's inputs."""
        return self._run(self._model.describe())

    def label(
        self,
        request: Prediction | str | int,
        label: Any,
        *,
        row: int = 0,
        correct: bool = False,
        shared: bool = False,
    ) -> Submission:
        """Send the true outcome for a prediction. Sending it twice is safe.

        Args:
            request: The prediction, or its request ID.
            label: A class of the model, or a number for a regression.
            row: With a request ID, the record's position in that request.
            correct: Whether to replace an earlier label that differs.
            shared: Whether the label also judges other deployments that use this request ID.

        Raises:
            InvalidInputError: The label has the wrong type, or conflicts with an earlier label.
        """
        return self._run(self._label(request, label, row, correct, shared))

    def event(
        self,
        request: Prediction | str | int,
        name: str,
        value: float = 1.0,
        *,
        event_id: str | int,
        row: int = 0,
        shared: bool = False,
    ) -> Submission:
        """Send a business event that followed a prediction, such as a purchase.

        Args:
            request: The prediction, or its request ID.
            name: The event name that a `BusinessKPI` gate uses.
            value: The value of the event, such as the revenue.
            event_id: A unique ID, such as the order number. Sending an ID twice is safe.
            row: With a request ID, the record's position in that request.
            shared: Whether the event also counts for other deployments that use this request ID.

        Raises:
            InvalidInputError: The event is invalid, or its ID belongs to a different event.
        """
        return self._run(self._event(request, name, value, event_id, row, shared))

    def close(self) -> None:
        """Close the connections."""
        for http in self._pools.release():
            http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, exchange: Exchange[T]) -> T:
        outcome: Outcome | None = None
        while True:
            try:
                step = exchange.send(outcome)
            except StopIteration as finished:
                result: T = finished.value
                return result
            if isinstance(step, Request):
                outcome = self._send(step)
            else:
                time.sleep(step)

    def _send(self, request: Request) -> Outcome:
        try:
            return self._pools.send(request)
        except httpx.RequestError as error:
            return error


class AsyncPredictor(_Base[httpx.AsyncClient]):
    """A `Predictor` for asyncio, with the same arguments and methods."""

    _kind = httpx.AsyncClient

    async def predict(
        self,
        record: Record,
        *,
        user: str | int | None = None,
        subject: str | int | None = None,
        subject_column: str | None = None,
        request_id: str | int | None = None,
        probabilities: bool = False,
    ) -> Prediction:
        """Return the prediction for one record. See `Predictor.predict`."""
        people = People(user, subject, subject_column)
        return (await self._run(self._model.predict([record], people, request_id, probabilities)))[
            0
        ]

    async def predict_many(
        self,
        records: Iterable[Record],
        *,
        user: str | int | None = None,
        subject: str | int | None = None,
        subject_column: str | None = None,
        request_id: str | int | None = None,
        probabilities: bool = False,
    ) -> list[Prediction]:
        """Send several records in one request. The predictions share an ID and differ in `row`."""
        people = People(user, subject, subject_column)
        return await self._run(
            self._model.predict(list(records), people, request_id, probabilities)
        )

    async def metadata(self) -> ModelMetadata:
        """Return the names and datatypes of the model's inputs."""
        return await self._run(self._model.describe())

    async def label(
        self,
        request: Prediction | str | int,
        label: Any,
        *,
        row: int = 0,
        correct: bool = False,
        shared: bool = False,
    ) -> Submission:
        """Send the true outcome for a prediction. See `Predictor.label`."""
        return await self._run(self._label(request, label, row, correct, shared))

    async def event(
        self,
        request: Prediction | str | int,
        name: str,
        value: float = 1.0,
        *,
        event_id: str | int,
        row: int = 0,
        shared: bool = False,
    ) -> Submission:
        """Send a business event that followed a prediction. See `Predictor.event`."""
        return await self._run(self._event(request, name, value, event_id, row, shared))

    async def aclose(self) -> None:
        """Close the connections."""
        for http in self._pools.release(asyncio.get_running_loop()):
            await http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _run(self, exchange: Exchange[T]) -> T:
        outcome: Outcome | None = None
        while True:
            try:
                step = exchange.send(outcome)
            except StopIteration as finished:
                result: T = finished.value
                return result
            if isinstance(step, Request):
                outcome = await self._send(step)
            else:
                await asyncio.sleep(step)

    async def _send(self, request: Request) -> Outcome:
        try:
            return await self._pools.send_async(request)
        except httpx.RequestError as error:
            return error


def parse_url(text: str, argument: str) -> httpx.URL:
    """Return the base URL in an argument."""
    with suppress(httpx.InvalidURL):
        url = httpx.URL(text if "://" in text else f"http://{text}")
        if url.scheme in {"http", "https"} and url.host and "/v2/models/" not in url.path:
            return url
    raise InvalidInputError(
        f"`{argument}` is not a base URL",
        hint="use the form http://HOST:PORT, without /v2/models/NAME",
        code="InvalidUrl",
    )


def read_ledger_token() -> str:
    """Return the current token. The file is read for each request, because tokens are rotated."""
    file = os.environ.get("SLUICE_LEDGER_TOKEN_FILE")
    token = os.environ.get("SLUICE_LEDGER_TOKEN", "")
    if not file or (token and not os.path.lexists(file)):  # an optional Secret may be absent
        return token
    try:
        return Path(file).read_text("utf-8")
    except (OSError, UnicodeError) as error:
        raise InvalidInputError(
            f"cannot read SLUICE_LEDGER_TOKEN_FILE: {error}",
            hint="check the path",
            code="InvalidToken",
        ) from error
