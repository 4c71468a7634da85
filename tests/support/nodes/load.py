"""Requests and labels from outside the cluster, and a comparison with the ledger's database."""

import json
import threading
import time
from base64 import b64decode
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx

from support.eventually import eventually
from support.gateway.users import PATIENCE_SECONDS, Answer, Users, describe_failures
from support.stack.installation import Stack

RATE = 10.0


@dataclass(kw_only=True)
class Load:
    """Clients that never retry a request, and that retry its label until the ledger accepts it."""

    stack: Stack
    users: Users
    ledger: httpx.Client
    label: str = "1"
    answers: list[Answer] = field(default_factory=list)
    _labelled: int = 0
    """The number of answers whose labels the ledger has accepted."""
    _label_retries: int = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        """Send requests and labels during the block, which starts once requests succeed."""
        token = b64decode(self.stack.secret("sluice-ledger")["label-token"]).decode().strip()
        self.ledger.headers["authorization"] = f"Bearer {token}"
        is_over = threading.Event()

        def submit() -> None:
            while not is_over.wait(1.0):
                self._submit_labels()

        with ThreadPoolExecutor(1) as pool:
            labeller = pool.submit(submit)
            try:
                with self.users.running():
                    self.await_successes()
                    yield
            finally:
                is_over.set()
                labeller.result()
        eventually(self._submit_labels, within=60, every=1.0)

    def await_successes(self, within: float = 120.0) -> None:
        """Wait for a period that begins after now, in which no request fails or times out."""
        began, period = datetime.now(UTC), timedelta(seconds=PATIENCE_SECONDS + 2)

        def is_calm() -> bool:
            start = datetime.now(UTC) - period
            recent = [one for one in self.answers if _ended(one) > start]
            assert not describe_failures(recent), describe_failures(recent)
            return start > began and bool(recent)

        eventually(is_calm, within=within, every=1.0)

    def summarize(self) -> dict[str, Any]:
        """Return the figures of the run, once the ledger has caught up or the wait has ended."""
        served = set(_list_ids(self.answers))

        def count_lost(table: str) -> int:
            return len(served - set(self.stack.query_ledger(f"SELECT request_id FROM {table}")))

        with suppress(AssertionError):
            eventually(lambda: count_lost("prediction") == 0, within=60, every=2.0)
        return {
            "requests": len(self.answers),
            "failed requests": len(self.answers) - len(served),
            "failures": describe_failures(self.answers),
            "slowest request, seconds": round(max(one.seconds for one in self.answers), 1),
            "labels": len(served),
            "retried label batches": self._label_retries,
            "lost labels": count_lost("label"),
            "lost predictions": count_lost("prediction"),
        }

    def _submit_labels(self) -> bool:
        self.answers += self.users.take_answers()
        records = [
            {"request_id": request_id, "label": self.label, "at": time.time()}
            for request_id in _list_ids(self.answers[self._labelled :])
        ]
        try:
            if records:
                self.ledger.post("/v1/labels", json={"records": records}).raise_for_status()
        except httpx.HTTPError:
            self._label_retries += 1
            return False
        self._labelled = len(self.answers)
        return True


def _list_ids(answers: Sequence[Answer]) -> list[str]:
    return [json.loads(one.text)["id"] for one in answers if one.status == httpx.codes.OK]


def _ended(answer: Answer) -> datetime:
    return answer.sent + timedelta(seconds=answer.seconds)
