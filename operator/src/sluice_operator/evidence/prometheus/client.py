"""The Prometheus HTTP client. No other module in this package uses the network.

All times are on the Prometheus clock, so a local clock jump loses or repeats no samples.
"""

import os
import threading
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final

import httpx
from sluice_base.masking import hide_passwords
from sluice_base.network import find_proxy, format_proxy, open_client
from sluice_kube.error_response import parse_retry_after

from sluice_operator.evidence.prometheus.counters import LOOKBACK, Labels, Series, is_count
from sluice_operator.evidence.prometheus.response import (
    LabelInterner,
    NewestOf,
    PrometheusAwayError,
    PrometheusError,
    format_error,
    no_previous_sample,
    parse_scalar,
    parse_series,
    parse_values,
)
from sluice_operator.evidence.prometheus.settings import PrometheusConfig

MAX_RESPONSE_BYTES = 64 * 1024 * 1024
_AHEAD_MS = 30_000
"""How far in the future queries end, so that a small clock error cuts off no samples."""
_CLOCK_RESOLUTION_MS = 2_000
"""The resolution of the Date header. Smaller clock differences are ignored."""
_DISTRUST = "CERTIFICATE_VERIFY_FAILED"
_UNTRUSTED = "; set SLUICE_PROMETHEUS_CA_FILE to the CA that signed its certificate"
_OF_QUERY: Final = frozenset({400, 422})
"""Status codes that may be specific to one query.

Other errors affect every query, such as 503 while the server starts.

Source: Prometheus 3 documentation, `querying/api`
"""


class PrometheusClient:
    """A thread-safe Prometheus client."""

    def __init__(
        self,
        access: PrometheusConfig,
        transport: httpx.BaseTransport | None = None,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create a client without sending a request.

        Args:
            access: The URL, credentials and timeouts.
            transport: The HTTP transport. The default uses the network.
            monotonic: A monotonic clock, in seconds.
        """
        self.monotonic = monotonic
        self._access = access
        self._transport = transport
        self._proxy = find_proxy(access.url, os.environ) if transport is None else None
        self._shown = f"Prometheus at {access.url_without_password}{format_proxy(self._proxy)}"
        self._client: httpx.Client | None = None
        self._ca_version = 0
        self._lock = threading.Lock()
        self._offset: int | None = None
        self._down: tuple[float, PrometheusError] | None = None
        self.queries = 0
        """The number of queries sent."""

    def now(self) -> int:
        """Return the Prometheus server time in milliseconds, accurate to about a second.

        Raises:
            PrometheusError: The time could not be read.
        """
        if self._offset is None:
            seconds = parse_scalar(self._query({"query": "time()"}))
            self._offset = round(seconds * 1000) - self._monotonic_ms()
        return self._monotonic_ms() + self._offset

    def samples(
        self,
        selector: str,
        names: LabelInterner,
        begin: int,
        end: int | None = None,
        newest_of: NewestOf = no_previous_sample,
    ) -> tuple[Series, ...]:
        """Return raw samples from `begin` to `end` inclusive, or to the latest if `end` is None.

        Series without a sample newer than `newest_of` are omitted.

        Raises:
            PrometheusError: The query failed or its result is incomplete.
        """
        until = self.now() + _AHEAD_MS if end is None else end
        span = max(until - begin, 0) + 1
        form = {"query": f"{selector}[{span}ms]", "time": _format_seconds(until)}
        return parse_series(self._query(form), names, newest_of)

    def last(
        self, selector: str, at: int, fits: Callable[[float], bool] = is_count
    ) -> dict[Labels, float]:
        """Return each series' last value at the given time, looking back at most one day.

        Raises:
            PrometheusError: The query failed or its result is incomplete.
        """
        query = f"last_over_time({selector}[{LOOKBACK}])"
        return parse_values(self._query({"query": query, "time": _format_seconds(at)}), fits)

    def current(self, query: str) -> dict[Labels, float]:
        """Return the result of a query now. It omits the series of servers that have stopped.

        Raises:
            PrometheusError: The query failed or its result is incomplete.
        """
        return parse_values(self._query({"query": query}))

    def has_samples(self, selector: str, since: int, at: int) -> bool:
        """Return whether any series has a sample between two times.

        Raises:
            PrometheusError: The query failed or its result is incomplete.
        """
        query = f"count(last_over_time({selector}[{at - since}ms]))"
        return bool(parse_values(self._query({"query": query, "time": _format_seconds(at)})))

    def label_values(self, selector: str, label: str, at: int) -> tuple[str, ...]:
        """Return the values of one label among the series of the last five minutes.

        Raises:
            PrometheusError: The query failed or its result is incomplete.
        """
        query = f"group by ({label}) (last_over_time({selector}[5m]))"
        found = parse_values(self._query({"query": query, "time": _format_seconds(at)}))
        return tuple(dict(labels).get(label, "") for labels in found)

    def close(self) -> None:
        """Close the connection."""
        if self._client is not None:
            self._client.close()

    def _monotonic_ms(self) -> int:
        return int(self.monotonic() * 1000)

    def _query(self, form: Mapping[str, str]) -> bytes:
        self._check_down()
        try:
            return self._post(form)
        except httpx.HTTPError as cause:
            said = hide_passwords(f"{self._shown} does not respond: {cause!r}")
            error = PrometheusAwayError(
                said + (_UNTRUSTED if _DISTRUST in said else ""), code="PrometheusUnreachable"
            )
            self._down = (self.monotonic() + self._access.backoff_seconds, error)
            raise error from None

    def _check_down(self) -> None:
        """Fail immediately during the backoff that follows a failed request."""
        down = self._down
        if down is not None and self.monotonic() < down[0]:
            raise PrometheusAwayError(str(down[1]), code=down[1].code)

    def _post(self, form: Mapping[str, str]) -> bytes:
        deadline = self.monotonic() + self._access.timeout_seconds
        login = self._access.login()
        with self._lock:
            self.queries += 1
            client = self._open_client()
        with client.stream("POST", "api/v1/query", data=dict(form), headers=login) as answer:
            body = bytearray()
            for chunk in answer.iter_bytes():
                body += chunk
                self._check_limits(len(body), deadline)
        self._down = None
        if answer.status_code != httpx.codes.OK:
            said = f"{answer.status_code}, {format_error(bytes(body))}"
            refused = PrometheusError if answer.status_code in _OF_QUERY else PrometheusAwayError
            advice = self._access.explain_refusal(answer.status_code, said) or _describe_redirect(
                answer
            )
            error = refused(
                f"{self._shown} returned {said}{advice}", code="PrometheusRequestFailed"
            )
            if (seconds := parse_retry_after(answer.headers)) and refused is PrometheusAwayError:
                self._down = (self.monotonic() + seconds, error)
            raise error
        self._update_offset(answer.headers.get("date", ""))
        return bytes(body)

    def _open_client(self) -> httpx.Client:
        """Return the HTTP client, recreating it if the CA certificates have changed.

        Raises:
            PrometheusAwayError: The certificates cannot be read.
        """
        version = self._access.ca_version()
        if self._client is None or version != self._ca_version:
            self._client = open_client(
                httpx.Client,
                base_url=self._access.base_url,
                headers=dict(self._access.headers),
                timeout=self._access.timeout_seconds / 2,
                transport=self._transport,
                proxy=self._proxy,
                verify=self._access.verify(),
            )
            self._ca_version = version
        return self._client

    def _check_limits(self, size: int, deadline: float) -> None:
        if self.monotonic() > deadline:
            seconds = self._access.timeout_seconds
            raise httpx.ReadTimeout(f"no complete response within {seconds:g} s")
        if size > MAX_RESPONSE_BYTES:
            raise PrometheusError(
                f"the Prometheus response exceeds {MAX_RESPONSE_BYTES >> 20} MiB; select fewer"
                " series with labels (docs/internals/evidence.md)",
                code="ResponseTooLarge",
            )

    def _update_offset(self, date: str) -> None:
        """Resynchronize with the Prometheus clock if either clock has jumped."""
        try:
            theirs = round(parsedate_to_datetime(date).timestamp() * 1000)
        except ValueError:
            return
        offset = theirs - self._monotonic_ms()
        if self._offset is not None and abs(offset - self._offset) > _CLOCK_RESOLUTION_MS:
            self._offset = offset


def _describe_redirect(answer: httpx.Response) -> str:
    """Describe a redirect, which often leads to an interactive login page."""
    if not answer.has_redirect_location:
        return ""
    there = hide_passwords(answer.headers["location"].partition("?")[0])
    return f" and redirects to {there}; use the final URL, or a valid token if this is a login page"


def format_time(ms: int) -> str:
    """Format a Prometheus timestamp for messages."""
    return datetime.fromtimestamp(ms / 1000, UTC).strftime("%H:%M:%S UTC")


def _format_seconds(ms: int) -> str:
    return f"{ms // 1000}.{ms % 1000:03d}"
