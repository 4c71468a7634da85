"""Run the closed loop in local mode on shuffled flights. After `sluice apply`, only data changes.

Clients and the warehouse start reporting delays in seconds. This causes drift, an alert in a real
Alertmanager, retraining, a shadow, a canary and a promotion. They then return to minutes, while the
warehouse records arrivals 45 minutes late. The resulting model is worse, and must be rolled back
without a flood of training runs. The scenario, project and deployment are those of
tests/e2e/test_stack_retraining.py. `--quick` stops after the promotion.
"""

import itertools
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import httpx
import yaml
from results import CONSOLE, ROOT, Row, build_parser, publish
from sluice_client.v2 import build_inputs
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, MODEL_MONITOR, TRAINING_RUN, Kind
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger
from sluice_operator.local_mode.home import Home

sys.path.insert(0, str(ROOT / "tests"))
from support.prometheus.alerting import alerting  # type: ignore[import-not-found]
from support.serving.process import free_ports  # type: ignore[import-not-found]
from support.stack import flights  # type: ignore[import-not-found]

REQUESTS_PER_SECOND: Final = 40
STAGE_SECONDS: Final = 300
STORM_SECONDS: Final = 40
"""Four times `minInterval`."""


class Laptop:
    """An installation, its warehouse, its users and its alerts."""

    def __init__(self, stack: ExitStack, seed: int) -> None:
        self._folder, self._seed = Path(stack.enter_context(TemporaryDirectory())), seed
        self._home, self._ids = Home(root=self._folder / ".sluice"), itertools.count()
        self.stages: list[Row] = []
        self.failed_requests = 0
        port, metrics = free_ports(2)
        project, deployment = yaml.safe_load_all((flights.FILES / "flights.yaml").read_text())
        deployment["spec"]["retraining"]["project"] = "sluice.yaml"
        (self._folder / "sluice.yaml").write_text(project["data"]["sluice.yaml"])
        (self._folder / "flights.yaml").write_text(yaml.safe_dump(deployment))
        self.change_data(flights.MINUTES)
        self.run("train")
        stack.callback(self.run, "down")
        self.run("up", f"--port={port}", f"--metrics-port={metrics}")
        self.run("apply", "-f", "flights.yaml")
        self.alerts = stack.enter_context(alerting(self._folder, [f"127.0.0.1:{metrics}"]))
        url = f"http://127.0.0.1:{port}/v2/models/{flights.MODEL}"
        self._client = stack.enter_context(httpx.Client(base_url=url, trust_env=False, timeout=30))
        self._ledger = stack.enter_context(closing(open_ledger(self._home.ledger_url)))

    def run(self, *arguments: str) -> None:
        """Run a Sluice command."""
        subprocess.run(
            [Path(sys.executable).with_name("sluice"), *arguments], cwd=self._folder, check=True
        )

    def change_data(self, unit: int, clock_error: int = 0) -> None:
        """Change the data in the warehouse and in users' requests."""
        rows = flights.read_flights(unit).sample(frac=1, random_state=self._seed)
        known, asked = rows[: flights.TRAINING_ROWS], rows[flights.TRAINING_ROWS :]
        known = known.assign(arr_delay=known["arr_delay"] + clock_error)
        known.to_csv(self._folder / "flights.csv", index=False)
        self._asked = asked.to_dict("records")

    def read(self, kind: Kind, field: str) -> list[Any]:
        """Return one status field of each object."""
        return [one.get("status", {}).get(field) for one in self._home.objects.list(kind)]

    def await_status(self, stage: str, kind: Kind, field: str, *wanted: str) -> None:
        """Wait until the objects of a kind have these values."""
        self.serve_until(stage, lambda: self.read(kind, field) == [*wanted])

    def await_no_alarm(self, stage: str) -> None:
        """Wait until the monitor has checked the inputs and found nothing."""
        calm = (["Ok"], ["Unverified"])
        self.serve_until(stage, lambda: self.read(MODEL_MONITOR, "state") in calm)

    def serve_until(self, stage: str, is_reached: Callable[[], object]) -> None:
        """Send requests and submit their labels until a condition holds."""
        began = time.monotonic()
        while not is_reached():
            now = time.monotonic()
            if now - began > STAGE_SECONDS:
                self.run("monitor", flights.MODEL)
                log = (self._home.root / "logs" / "controller.log").read_text()
                raise TimeoutError(f"{stage}: not within {STAGE_SECONDS} s\n{log}")
            if self.stages:
                self._ask()
            time.sleep(max(0, now + 1 / REQUESTS_PER_SECOND - time.monotonic()))
        self.stages.append({"stage": stage, "seconds": round(time.monotonic() - began)})
        CONSOLE.print(self.stages[-1])

    def _ask(self) -> None:
        number = next(self._ids)
        row = self._asked[number % len(self._asked)]
        body = {"id": str(number), "inputs": build_inputs(row, flights.INPUTS)}
        self.failed_requests += not self._client.post("infer", json=body).is_success
        late = str(int(row["arr_delay"] > 15))
        self._ledger.append_labels(
            [Label(request_id=str(number), row=0, label=late, at=time.time())]
        )


def main() -> int:
    """Run the scenario, then print and save the results."""
    given = build_parser(__doc__).parse_args()
    with ExitStack() as stack:
        laptop = Laptop(stack, given.seed)
        laptop.await_status("serving", MODEL_DEPLOYMENT, "phase", "Healthy")
        laptop.await_no_alarm("watched")
        claims = play_better_model(laptop)
        if not given.quick:
            claims |= play_worse_model(laptop)
        laptop.run("incidents", "get", "flights-1")
        laptop.run("monitor", flights.MODEL)
        told = sorted(
            one["labels"]["incident"] for one in laptop.alerts.list_alerts(status="firing")
        )
    incidents = ["flights-1"] if given.quick else ["flights-1", "flights-2"]
    claims[f"{len(told)} alerts for {len(incidents)} incidents"] = told == incidents
    claims[f"{laptop.failed_requests} requests failed"] = not laptop.failed_requests
    return publish("monitor-closed-loop", given, laptop.stages, claims)


def play_better_model(laptop: Laptop) -> dict[str, bool]:
    """Run the scenario with a better model until its incident is closed."""
    first = len(laptop.stages)
    laptop.change_data(flights.SECONDS)
    laptop.serve_until("alert", lambda: laptop.alerts.list_alerts("flights-1"))
    laptop.serve_until("retrained", lambda: any(laptop.read(MODEL_DEPLOYMENT, "candidate")))
    for stage, phase in (
        ("shadow", "Shadowing"),
        ("canary", "Progressing"),
        ("promoted", "Healthy"),
    ):
        laptop.await_status(stage, MODEL_DEPLOYMENT, "phase", phase)
    laptop.serve_until("alert resolved", lambda: laptop.alerts.list_alerts("flights-1", "resolved"))
    words = f"from the drift: {format_stages(laptop.stages[first:])}"
    return {words: laptop.read(INCIDENT, "resolution") == ["Replaced"]}


def play_worse_model(laptop: Laptop) -> dict[str, bool]:
    """Run the scenario with a worse model until some time after its rollback."""
    laptop.await_no_alarm("watched again")
    first = len(laptop.stages)
    laptop.change_data(flights.MINUTES, clock_error=45)
    laptop.serve_until("alert", lambda: laptop.alerts.list_alerts("flights-2"))
    laptop.await_status("rolled back", MODEL_DEPLOYMENT, "phase", "RolledBack")
    words, end = format_stages(laptop.stages[first:]), time.monotonic() + STORM_SECONDS
    laptop.serve_until("drift lasts", lambda: time.monotonic() > end)
    runs = sum(map(bool, laptop.read(TRAINING_RUN, "startedAt")))
    is_kept = laptop.read(MODEL_DEPLOYMENT, "stable")[0]["uri"] == "models:/flights/2"
    return {
        f"a worse model: {words}; {runs - 2} further runs in {STORM_SECONDS} s": is_kept
        and runs == 2
    }


def format_stages(stages: list[Row]) -> str:
    """Format the stages, with the seconds since the first one began."""
    ends = itertools.accumulate(one["seconds"] for one in stages)
    return ", ".join(f"{one['stage']} after {end} s" for one, end in zip(stages, ends, strict=True))


if __name__ == "__main__":
    sys.exit(main())
