"""Entry point of the process for one deployment's streams: `python -m sluice_streams`."""

import gc
import os
import sys
import threading
from contextlib import ExitStack, closing
from functools import partial

from sluice_base.signals import call_on_stop_signal
from sluice_core.controller.health import StatusServer
from sluice_core.controller.log import configure_logging
from sluice_core.text import format_message
from sluice_kube.errors import SluiceError

from sluice_streams.deployment import DeploymentWatch, open_source
from sluice_streams.host import Host, build_response
from sluice_streams.ledger.consumer import list_consumers
from sluice_streams.ledger.publisher import LogPublisher
from sluice_streams.scoring.recorder import record_results
from sluice_streams.scoring.scorer import Scorer
from sluice_streams.settings import load_settings
from sluice_streams.worker import SCORER, Context, Worker

YOUNG_OBJECTS = 50_000
"""The garbage collection threshold. With the default of 700, each batch is scanned many times."""


def list_workers(context: Context) -> dict[str, Worker]:
    """Return the workers that `spec.stream` requires, by name."""
    workers: dict[str, Worker] = {}
    if context.stream.input:
        scorer = Scorer(context)
        workers |= {SCORER: scorer.run, "shadow": scorer.shadow.run}
        if context.settings.ledger:
            workers["recorder"] = record_results
    if context.stream.log:
        workers["log"] = LogPublisher(context, context.stream.log).run
    return workers | list_consumers(context)


def main() -> int:
    """Run until SIGTERM or SIGINT, and return the exit status (2 for invalid settings)."""
    stop = threading.Event()
    call_on_stop_signal(stop.set)
    with ExitStack() as servers:
        try:
            settings = load_settings(os.environ)
            configure_logging(settings.log_format, "INFO")
            host = Host(settings, DeploymentWatch(open_source(settings)), list_workers)
            address = settings.stream_host, settings.stream_port
            servers.enter_context(closing(StatusServer(address, partial(build_response, host))))
        except (SluiceError, OSError) as error:
            sys.stderr.write(f"{format_message(str(error))}\n")
            return 2
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)
        host.run(stop)
    return 0


if __name__ == "__main__":
    sys.exit(main())
