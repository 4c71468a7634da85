"""Logs the served features of a sample of rows, so that the monitor can compute them again."""

import logging
import random
import threading
from collections import deque
from itertools import islice

from sluice_ledger.errors import RefusedError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.served_rows import DIGEST_LENGTH, ServedRow, digest_entity
from sluice_package.logged_features import LoggedFill, LoggedLookup, LoggedRow, LoggedViews

from sluice_serving.recorder import AnsweredRequest
from sluice_serving.served_features import ServedFeatures
from sluice_serving.settings import RuntimeSettings
from sluice_serving.trace import TraceLog

BURST_ROWS = 10_000
"""A new server logs this many rows before the rate limit applies, which is enough for a verdict."""
REQUEST_ROWS = 100
"""The limit per request, which keeps the added latency to a few milliseconds."""
BATCH_ROWS = 1000
logger = logging.getLogger("mlserver.sluice")


class FeatureLogger:
    """Samples rows in request threads, and sends them to the ledger in another thread."""

    def __init__(self, settings: RuntimeSettings, views: LoggedViews) -> None:
        self._settings, self._views = settings, views
        self._tokens, self._sampled_at = float(BURST_ROWS), 0.0
        self._rows = deque[ServedRow]()
        self._lock = threading.Lock()
        self._trace = TraceLog(logger)

    def record(self, answered: AnsweredRequest, features: ServedFeatures) -> None:
        """Log random rows of a request, as far as the rate allows. Never raises."""
        rows = len(features.requested_at)
        with self._lock:
            earned = max(answered.at - self._sampled_at, 0) * self._settings.feature_log_rate
            self._tokens, self._sampled_at = min(self._tokens + earned, BURST_ROWS), answered.at
            count = max(min(rows, REQUEST_ROWS, int(self._tokens), BURST_ROWS - len(self._rows)), 0)
            self._tokens -= count
        if not count:
            return
        try:
            logged = self._build_rows(answered, features, random.sample(range(rows), count))
        except ValueError as error:  # its text could contain personal values
            self._trace.note("Could not log served features", ValueError(type(error).__name__))
            return
        with self._lock:
            self._rows.extend(logged)

    def publish_views(self, ledger: Ledger) -> None:
        """Store the definitions that the monitor needs."""
        settings = self._settings
        key = DocumentKey(
            kind=DocumentKind.VIEWS, deployment=settings.deployment, name=settings.revision
        )
        ledger.put_document(key, self._views.model_dump_json())

    def send(self, ledger: Ledger) -> None:
        """Send the logged rows. After a `StoreError`, they stay queued."""
        while batch := self._peek():
            try:
                ledger.append_served(batch)
            except RefusedError as error:
                logger.warning("Dropped served features that the ledger rejected: %s", error)
            with self._lock:
                for _ in batch:
                    self._rows.popleft()

    def _peek(self) -> list[ServedRow]:
        with self._lock:
            return list(islice(self._rows, BATCH_ROWS))

    def _build_rows(
        self, answered: AnsweredRequest, features: ServedFeatures, rows: list[int]
    ) -> list[ServedRow]:
        fills = [LoggedFill.model_validate(view.status or view) for view in features.views]
        logged = []
        for row in rows:
            request_id, place, subject = answered.identify(row)
            user = [subject[:DIGEST_LENGTH]] if subject else []
            keys = {name: cells[row] for name, cells in features.keys.items()}
            lookups = {
                view.name: LoggedLookup(
                    at=view.at[row],
                    fill=fill,
                    found=view.found[row],
                    values={name: cells[row] for name, cells in view.values.items()},
                )
                for view, fill in zip(features.views, fills, strict=True)
            }
            entities = (digest_entity(str(key)) for key in keys.values() if key is not None)
            logged.append(
                ServedRow(
                    request_id=request_id,
                    row=place,
                    deployment=self._settings.deployment,
                    revision=self._settings.revision,
                    body=LoggedRow(keys=keys, views=lookups).model_dump_json(exclude_defaults=True),
                    entities=(*user, *entities),
                )
            )
        return logged
