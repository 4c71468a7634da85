"""One `sluice up` that serves all trials, each as a deployment of its own."""

import csv
import http.client
import json
import shutil
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Final

from candidates import Candidate
from program import CommandError
from workspace import Workspace

POLL_SECONDS: Final = 3
START_SECONDS: Final = 600
View = dict[str, Any]
"""A deployment in the output of `sluice rollout list -o json`."""


class Installation:
    """Submits the labels of all trials, and reads their status, with one command each."""

    def __init__(self, workspace: Workspace, port: int) -> None:
        """Describe an installation on the port."""
        self.workspace, self.port = workspace, port
        self.labels: SimpleQueue[tuple[str, object]] = SimpleQueue()
        self.views: dict[str, View] = {}
        self.starting = threading.Semaphore(2)
        """Limits the model servers that start at once, because they slow down the others."""
        self.stopped = threading.Event()

    def poll(self) -> None:
        """Submit the waiting labels, and refresh `views`."""
        if count := self.labels.qsize():
            with (self.workspace.folder / "labels.csv").open("w", newline="") as file:
                rows = (self.labels.get() for _ in range(count))
                csv.writer(file).writerows([("request_id", "label"), *rows])
            try:
                self._run("ledger", "label", "labels.csv")
            except CommandError as error:  # a model with other classes refuses their labels
                if "class of the model" not in str(error):
                    raise
        views = json.loads(self._run("rollout", "list", "-o", "json"))
        self.views = {view["name"]: view for view in views}

    def sleep(self, seconds: float) -> None:
        """Wait, and end the calling trial if the installation was stopped."""
        if self.stopped.wait(seconds):
            raise InterruptedError

    def deploy(self, deployment: str, candidate: Candidate, model: str) -> None:
        """Apply stable's policy with another name and model, and wait until its server is ready."""
        stable, uri = candidate.dataset.name, f"models:/{model}/1"
        policy = self.workspace.get_policy(candidate.dataset).read_text()
        policy = policy.replace(f"{{name: {stable}}}", f"{{name: {deployment}}}")
        file = self.workspace.folder / candidate.name / f"{deployment}.yaml"
        file.write_text(policy.replace(f"models:/{stable}/1", uri))
        with self.starting:
            self._run("apply", "-f", file)
            deadline = time.monotonic() + START_SECONDS
            while not _has_started(self.views.get(deployment, {}), uri):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{uri} did not start: {self.views.get(deployment)}")
                self.sleep(0.2)

    def skip_step(self, deployment: str) -> None:
        """End the current step of a rollout."""
        self._run("rollout", "skip", deployment)

    def delete(self, deployment: str) -> None:
        """Stop the servers of a deployment."""
        self._run("delete", deployment)

    def connect(self) -> http.client.HTTPConnection:
        """Return a connection to the gateway."""
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)

    def _run(self, *arguments: str | Path) -> str:
        return self.workspace.program.run(self.workspace.folder, *arguments, "--home", "home")


def _has_started(view: View, uri: str) -> bool:
    if any(past["uri"] == uri for past in view.get("history", ())):
        return True
    is_routed = (
        view.get("phase") in {"Healthy", "Paused"} or view.get("mirror") or view.get("weight")
    )
    return bool(is_routed) and any(view["models"].get(one) == uri for one in view["ready"])


@contextmanager
def serve(workspace: Workspace) -> Iterator[Installation]:
    """Run Sluice on a free port, with an empty state directory."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    run, folder, home = workspace.program.run_fresh, workspace.folder, ("--home", "home")
    run(folder, "down", *home)  # a killed run leaves its installation behind
    shutil.rmtree(folder / "home", ignore_errors=True)
    run(folder, "up", "--port", str(port), "--workspace", workspace.registry, *home)
    installation = Installation(workspace, port)
    try:
        yield installation
    finally:
        installation.stopped.set()
        run(folder, "down", *home)
