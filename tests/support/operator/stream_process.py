"""A stand-in for a stream process: it serves the metrics that a test sets."""

import math
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from sluice_operator.gateway.users import EDGES_MS
from sluice_operator.streams.report import parse_report

EDGES = (*(edge / 1000 for edge in EDGES_MS), math.inf)


@dataclass(kw_only=True)
class StreamProcess:
    name: str = "pod-0"
    started_at: float = 1000.0
    epoch: int = 1
    weight: int = 0
    state: str = "Running"
    code: str = ""
    message: str = ""
    lag_records: int = 0
    lag_seconds: float = 0.0
    counters: Counter[str] = field(default_factory=Counter)

    def score(self, revision: str, metric: str = "records", **outcomes: int) -> None:
        for outcome, count in outcomes.items():
            self.counters[f'{metric}_total{{revision="{revision}",outcome="{outcome}"}}'] += count

    def time(self, revision: str, seconds: float, count: int) -> None:
        for edge in EDGES:
            labels = f'revision="{revision}",le="{"+Inf" if edge == math.inf else edge}"'
            self.counters[f"record_seconds_bucket{{{labels}}}"] += count * (seconds <= edge)

    def count_users(self, rollout: str, **counts: int) -> None:
        for name, count in counts.items():
            self.counters[f'users_total{{rollout="{rollout}",count="{name}"}}'] += count

    @property
    def text(self) -> str:
        state = f'state="{self.state}",code="{self.code}",message="{self.message}"'
        samples = {
            "start_time_seconds": self.started_at,
            "epoch": self.epoch,
            "candidate_weight": self.weight,
            f'state{{worker="scorer",{state}}}': 1,
            'lag_records{worker="scorer"}': self.lag_records,
            'lag_seconds{worker="scorer"}': self.lag_seconds,
            **self.counters,
        }
        return "".join(f"sluice_stream_{name} {value}\n" for name, value in samples.items())

    @property
    def report(self):
        return parse_report(self.name, self.text)

    @contextmanager
    def serve(self) -> Iterator[int]:
        """Serve the metrics on a free loopback port."""
        process = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.end_headers()
                self.wfile.write(process.text.encode())

            def log_message(self, *_: Any) -> None:
                """Suppress logging."""

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            try:
                yield server.server_port
            finally:
                server.shutdown()
