"""The local launcher, which runs each task as a process that ends with `sluice down`."""

import os
import shutil
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from threading import Event, Thread
from typing import Final, Protocol

from sluice_core.api.trainingrun import TrainingState
from sluice_core.local.process import PYTHON_VARIABLES, Process
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_DEPLOYMENT, TRAINING_RUN, name_of, namespace_of
from sluice_package.atomic_write import write_text_atomically

from sluice_monitor.retraining.launcher import (
    REQUEST_VARIABLE,
    LaunchError,
    Report,
    Task,
    parse_report,
    report_timeout,
)
from sluice_monitor.retraining.retrainer import Retrainer

WORKER: Final = (sys.executable, "-P", "-m", "sluice_monitor.retraining.worker")
_POLL_SECONDS, _GRACE_SECONDS = 0.25, 2.0
_LOG, _REPORT, _SCRATCH, _CHECK_MARK = "worker.log", "report.json", "tmp", "check"


class Home(Protocol):
    """The parts of the state directory that retraining uses."""

    @property
    def root(self) -> Path:
        """The path of the directory."""

    @property
    def ledger_url(self) -> str:
        """The URL of the local ledger."""

    @property
    def objects(self) -> KubernetesApi:
        """The store of deployments and TrainingRuns."""


def build_local_retrainer(home: Home, workspace: Path) -> Retrainer:
    """Build the retrainer for `sluice up`. Runs share a workspace, so only one runs at once."""
    return Retrainer(home.objects, ProcessLauncher(home, workspace), max_runs=1)


class ProcessLauncher:
    """A `Launcher` for the process that holds the lock of the state directory."""

    def __init__(self, home: Home, workspace: Path, worker: Sequence[str] = WORKER) -> None:
        self._home = home
        self._folder = home.root.absolute() / "logs" / "retraining"
        self._command = (*worker, "--workspace", str(workspace.absolute()))
        self._threads: dict[str, Thread] = {}
        self._closing = Event()
        checks = [mark.parent for mark in self._folder.glob(f"*/{_CHECK_MARK}")]
        for leftover in (*checks, *self._folder.glob(f"*/{_SCRATCH}")):
            shutil.rmtree(leftover, ignore_errors=True)

    def start(self, task: Task) -> str:
        """See `Launcher`."""
        name = task.request.name
        folder = self._folder / name
        if not folder.exists():
            command = self._build_command(task, folder)
            try:
                (folder / _SCRATCH).mkdir(parents=True)
                if task.request.is_check:
                    (folder / _CHECK_MARK).touch()
            except OSError as error:
                raise LaunchError(
                    f"{folder}: cannot write: {error.strerror}", code="WriteFailed"
                ) from error
            self._threads[name] = Thread(
                target=self._supervise, args=(task, command, folder), name=name, daemon=True
            )
            self._threads[name].start()
        return str(folder / _LOG)

    def poll(self, namespace: str, name: str) -> Report | None:
        """See `Launcher`."""
        del namespace
        if name in self._threads and self._threads[name].is_alive():
            return Report()
        return _read_report(self._folder / name)

    def release(self, name: str) -> None:
        """See `Launcher`."""
        self._threads.pop(name, None)
        shutil.rmtree(self._folder / name, ignore_errors=True)

    def close(self) -> None:
        """See `Launcher`."""
        self._closing.set()
        for thread in tuple(self._threads.values()):
            thread.join()

    def _find_project(self, task: Task) -> list[str]:
        if task.retraining.project is None and task.request.backtest:
            return []
        if task.retraining.project is None:
            raise LaunchError(
                "spec.retraining.project is missing; set it to the path of the project file",
                code="MissingRetrainingProject",
            )
        project = self._home.root.absolute().parent / task.retraining.project
        if not project.is_file():
            raise LaunchError(
                f"{project}: no such file; correct spec.retraining.project",
                code="ProjectFileNotFound",
            )
        return [str(project)]

    def _build_command(self, task: Task, folder: Path) -> list[str]:
        project = self._find_project(task)
        request = f"{REQUEST_VARIABLE}={task.request.model_dump_json()}"
        ledger = f"SLUICE_LEDGER_URL={self._home.ledger_url}"
        # `Process` drops these, but the worker needs the same import path as `sluice train`
        python = (f"{name}={os.environ[name]}" for name in PYTHON_VARIABLES if name in os.environ)
        environment = ("/usr/bin/env", *python, request, ledger, f"TMPDIR={folder / _SCRATCH}")
        return [*environment, *self._command, "--report", str(folder / _REPORT), *project]

    def _supervise(self, task: Task, command: Sequence[str], folder: Path) -> None:
        """Run a task in its own thread, because a child dies with the thread that started it."""
        try:
            report = self._run(task, command, folder)
        except OSError as error:
            report = _report_interruption(f"the training process could not be started: {error}")
        shutil.rmtree(folder / _SCRATCH, ignore_errors=True)
        with suppress(OSError):  # without a report, the task counts as interrupted
            write_text_atomically(folder / _REPORT, report.model_dump_json())

    def _run(self, task: Task, command: Sequence[str], folder: Path) -> Report:
        process = Process(command, folder / _LOG)
        try:
            stopped = self._wait(task, process)
        finally:
            process.close(_GRACE_SECONDS)
        report = _read_report(folder)
        if report and (stopped is None or report.state is TrainingState.SUCCEEDED):
            return report
        return stopped or _report_interruption(process.exit_reason())

    def _wait(self, task: Task, process: Process) -> Report | None:
        """Wait for the process. Return why it must be stopped, or None if it has exited."""
        deadline = time.monotonic() + task.timeout.total_seconds()
        while not process.ended():
            if time.monotonic() > deadline:
                return report_timeout(task.timeout)
            if self._is_orphan(task):
                return _report_interruption("the run or its deployment was deleted")
            if self._closing.wait(_POLL_SECONDS):
                return _report_interruption("stopped by `sluice down`")
        return None

    def _is_orphan(self, task: Task) -> bool:
        owners = ((MODEL_DEPLOYMENT, task.deployment), (TRAINING_RUN, task.run))
        with suppress(SluiceError, OSError):  # an unreadable file does not count as deleted
            for kind, owner in owners:
                if owner is None:
                    continue
                found = self._home.objects.get(kind, namespace_of(owner), name_of(owner))
                if found is None or found["metadata"]["uid"] != owner["metadata"]["uid"]:
                    return True
        return False


def _read_report(folder: Path) -> Report | None:
    try:
        return parse_report((folder / _REPORT).read_text(encoding="utf-8", errors="replace"))
    except FileNotFoundError:
        return None


def _report_interruption(message: str) -> Report:
    return Report(state=TrainingState.INTERRUPTED, message=message)
