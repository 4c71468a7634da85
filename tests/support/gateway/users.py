"""Clients outside the node that call its gateway and record responses, and packages to serve."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

import cloudpickle  # type: ignore[import-untyped]
import httpx
import pandas as pd
from sklearn.dummy import DummyClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer

from support.gateway.shared_client import open_client
from support.local.packages import COMMON, REGION, asking
from support.models.packages import TARGET, write_model
from support.models.source_function import SourceFunction
from support.stack.installation import Stack
from support.stack.packages import TRUTH, Shelf
from support.stack.training import Trainer

PATIENCE_SECONDS = 20.0
VALUES = (
    "seldon.gateway.serviceType=NodePort",
    "seldon.server.resources.requests.cpu=50m",
    *(f"seldon.server.{part}.requests.cpu=10m" for part in ("agent", "rclone")),
)
"""Two cores fit ten such Pods. A CPU request is also a share, so they starve with less."""
HEAD = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The response that one client received."""

    sent: datetime
    seconds: float
    status: int
    """0 if there was no response."""
    headers: Mapping[str, str]
    text: str

    @property
    def revision(self) -> str:
        """The revision that responded; empty for a fallback, or if no model server was called."""
        route = self.headers.get("x-seldon-route") or self.headers.get("x-sluice-route", "")
        return route.strip(":").partition("_")[0]

    @property
    def fallback(self) -> str:
        """What responded instead of the requested revision, if anything."""
        return self.headers.get("x-sluice-fallback", "")


@dataclass(kw_only=True)
class Users:
    """Clients that send on schedule without waiting for responses. Their fields may be changed."""

    client: httpx.Client
    deployment: str
    rate: float
    burst: int = 1
    """How many requests are sent at once. The rate counts them all."""
    region: str = COMMON
    rows: int = 1
    token: str = ""
    _answers: list[Answer] = field(default_factory=list)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Send requests during the block, then wait for those in flight."""
        is_over = threading.Event()

        def send() -> None:
            due = time.monotonic()
            while not is_over.wait(due - time.monotonic()):
                for _ in range(self.burst):
                    pool.submit(self._ask)
                due += self.burst / self.rate

        with ThreadPoolExecutor(500) as pool:
            sender = pool.submit(send)
            try:
                yield
            finally:
                is_over.set()
                sender.result()

    def take_answers(self) -> list[Answer]:
        """Return the responses received since the last call."""
        taken = self._answers[:]
        del self._answers[: len(taken)]
        return taken

    def _ask(self) -> None:
        sent, path = datetime.now(UTC), f"/v2/models/{self.deployment}/infer"
        headers = {"authorization": f"Bearer {self.token}"} if self.token else {}
        body = asking(self.region, self.rows)
        try:
            got = self.client.post(path, json=body, headers=headers)
        except httpx.HTTPError as error:
            got = httpx.Response(0, text=repr(error))
        answer = Answer(
            sent=sent,
            seconds=(datetime.now(UTC) - sent).total_seconds(),
            status=got.status_code,
            headers=got.headers,
            text=got.text,
        )
        self._answers.append(answer)


def describe_failures(answers: Iterable[Answer]) -> dict[str, str]:
    """How often and when each error occurred, for looking it up in the Pod logs."""
    failed = [
        (f"{one.status} {one.revision} {one.text[:100]}", f"{one.sent:%T}")
        for one in answers
        if one.status != httpx.codes.OK
    ]
    times = {error: sorted(at for other, at in failed if other == error) for error, _ in failed}
    counts = Counter(error for error, _ in failed)
    return {error: f"{counts[error]} from {at[0]} to {at[-1]}" for error, at in times.items()}


def install_stack(stack: Stack, *values: str, files: Iterable[Path] = ()) -> httpx.Client:
    """A client of the gateway, once a model can be deployed."""
    stack.install(*(f"--values={file}" for file in files), "--set", ",".join((*VALUES, *values)))
    serving = stack.list_serving()
    for part in ("deployment/sluice-operator", "statefulset/sluice-prometheus", *serving):
        stack.await_rolled_out(part)
    stack.await_jobs()
    return open_gateway(stack)


def open_gateway(stack: Stack) -> httpx.Client:
    """Open a client of the gateway's NodePort."""
    host = stack.find_host()
    port = stack.get("service", "sluice-gateway")["spec"]["ports"][0]["nodePort"]
    return open_client(f"http://{host}:{port}", PATIENCE_SECONDS)


def upload_model(
    trainer: Trainer, name: str, hook: Callable[[pd.DataFrame], pd.DataFrame] | None = None
) -> str:
    """URI of a package that passes the rows of each call through `hook`, and predicts class 1."""
    folder = trainer.folder / name
    frame = pd.DataFrame({REGION: [*TRUTH] * 20, TARGET: [*TRUTH.values()] * 20})
    model = make_pipeline(FunctionTransformer(hook and SourceFunction(hook)), DummyClassifier())
    write_model(folder, None)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model.fit(frame[[REGION]], frame[TARGET])))
    return Shelf(trainer=trainer).publish(folder, frame, name)
