"""Runs the monitor of a local installation in a thread next to the rollout controller."""

import shlex
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from sluice_kube.errors import ExternalError
from sluice_ledger.url import open_ledger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.retraining.process import build_local_retrainer
from sluice_monitor.server.metrics import serve_metrics
from sluice_operator.laptop.home import Home

SETTINGS: Final = ControllerSettings(poll_seconds=1)
STOP_SECONDS: Final = 10


@contextmanager
def run_monitor(home: Home, workspace: Path, metrics_port: int | None) -> Iterator[None]:
    """Monitor every local deployment for the duration of the block.

    Raises:
        ExternalError: The metrics port is unavailable.
    """
    with ExitStack() as stack:
        ledger = stack.enter_context(closing(open_ledger(home.ledger_url)))
        retrainer = stack.enter_context(closing(build_local_retrainer(home, workspace)))
        controller = MonitorController(home.objects, ledger, SETTINGS, retrainer)
        if metrics_port:
            flags = shlex.join(["--home", str(home.root.absolute())])
            try:
                stack.enter_context(closing(serve_metrics(controller, metrics_port, flags=flags)))
            except OSError as error:
                raise ExternalError(
                    f"--metrics-port {metrics_port}: {error.strerror}; choose a free port",
                    code="PortTaken",
                ) from error
        stop = threading.Event()
        thread = threading.Thread(target=controller.run, args=(stop,), name="monitor", daemon=True)
        thread.start()
        stack.callback(thread.join, STOP_SECONDS)
        stack.callback(stop.set)
        yield
