"""Runs the cluster until Ctrl-C: `PYTHONPATH=tests .venv/bin/python -m support.spark`."""

import contextlib
import os
import signal

from support.spark.cluster import spark_cluster

signal.signal(signal.SIGTERM, signal.default_int_handler)
with contextlib.suppress(KeyboardInterrupt), spark_cluster() as cluster:
    print(f"{cluster.address} (process {os.getpid()}, logs in {cluster.folder})", flush=True)  # noqa: T201
    signal.pause()
