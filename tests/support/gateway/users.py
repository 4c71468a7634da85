"""Users outside of the node, who ask its gateway and keep each answer; packages for them to ask."""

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

from support.local.packages import COMMON, REGION, asking
from support.models.packages import TARGET, write_model
from support.stack.installation import OF_SELDON_V2, Stack
from support.stack.packages import TRUTH, Shelf
from support.stack.training import Trainer

PATIENCE_SECONDS = 20.0
VALUES = (
    "seldon.gateway.serviceType=NodePort",
    "seldon.server.resources.requests.cpu=50m",
    *(f"seldon.server.{part}.requests.cpu=10m" for part in ("agent", "rclone")),
)
"""Two cores have room for ten such Pods. A request is also a share: with less, they starve."""
HEAD = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What one user saw."""

    sent: datetime
    seconds: float
    status: int
    """0 where no response came."""
    headers: Mapping[str, str]
    text: str

    @property
    def revision(self) -> str:
        """Whose own response it is; empty for a fallback, and where no model server was asked."""
        return self.headers.get("x-seldon-route", "").strip(":").partition("_")[0]

    @property
    def fallback(self) -> str:
        """Who answered in place of the revision that was asked, if any."""
        return self.headers.get("x-sluice-fallback", "")


@dataclass(kw_only=True)
class Users:
    """They ask in time, whether or not earlier answers have come; their fields may be changed."""

    client: httpx.Client
    deployment: str
    rate: float
    region: str = COMMON
    token: str = ""
    _answers: list[Answer] = field(default_factory=list)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Ask meanwhile; at the end, wait for what is under way."""
        is_over = threading.Event()

        def send() -> None:
            due = time.monotonic()
            while not is_over.wait(due - time.monotonic()):
                pool.submit(self._ask)
                due += 1 / self.rate

        with ThreadPoolExecutor(500) as pool:
            sender = pool.submit(send)
            try:
                yield
            finally:
                is_over.set()
                sender.result()

    def take_answers(self) -> list[Answer]:
        """Those that have come since the last call."""
        taken = self._answers[:]
        del self._answers[: len(taken)]
        return taken

    def _ask(self) -> None:
        sent, path = datetime.now(UTC), f"/v2/models/{self.deployment}/infer"
        headers = {"authorization": f"Bearer {self.token}"} if self.token else {}
        try:
            got = self.client.post(path, json=asking(self.region), headers=headers)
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
    """How often and when each error came, to be looked up in the logs of the Pods."""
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
    for part in ("deployment/sluice-operator", "statefulset/sluice-prometheus", *OF_SELDON_V2):
        stack.await_rolled_out(part)
    stack.await_jobs()
    return open_gateway(stack)


def open_gateway(stack: Stack) -> httpx.Client:
    """A client of its NodePort."""
    host = stack.get("pod", "sluice-0")["status"]["hostIP"]
    port = stack.get("service", "sluice-gateway")["spec"]["ports"][0]["nodePort"]
    return httpx.Client(
        base_url=f"http://{host}:{port}",
        timeout=PATIENCE_SECONDS,
        limits=httpx.Limits(),
        trust_env=False,
    )


def upload_model(trainer: Trainer, name: str, hook: Callable[[pd.DataFrame], pd.DataFrame]) -> str:
    """URI of a package that passes the rows of each call through `hook`, and answers class 1."""
    folder = trainer.folder / name
    frame = pd.DataFrame({REGION: [*TRUTH] * 20, TARGET: [*TRUTH.values()] * 20})
    model = make_pipeline(FunctionTransformer(hook), DummyClassifier())
    write_model(folder, None)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model.fit(frame[[REGION]], frame[TARGET])))
    return Shelf(trainer=trainer).publish(folder, frame, name)
