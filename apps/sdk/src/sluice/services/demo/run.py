"""Runs a demo: prepares the data, trains, serves, rolls out the candidates and reports."""

import json
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from sluice_package.atomic_write import write_text_atomically

from sluice.services.demo.display import Display, RolloutSeries
from sluice.services.demo.load_generator import LoadGenerator
from sluice.services.demo.requests import build_requests
from sluice.services.demo.rollout import deploy_first_model
from sluice.services.demo.scenario import DemoScenario
from sluice.services.demo.summary import build_summary
from sluice.services.demo.workspace import (
    copy_project,
    prepare_data,
    reserve_folder,
    reserve_folder_and_port,
)
from sluice.services.installation.local.control import child_server
from sluice.services.installation.target import Target


def run_demo(project: Path, out: Path, port: int, display: Display) -> None:
    """Run the demo of a project.

    Raises:
        ExternalError: A rollout did not have the outcome that demo.yaml specifies.
    """
    scenario = DemoScenario.load(project / "demo.yaml")
    target = Target(home=out / "home")
    with reserve_folder_and_port(out, port), display.show_console(target):
        began = time.monotonic()
        folder = copy_project(project, out)
        prepare_data(scenario, folder, display.show_activity)
        for act in (scenario.opening, *scenario.acts):
            display.show_heading(f"train {act.name}")
            display.show_training(folder / act.project, out / "workspace")
        with _serve_first_model(scenario, folder, out, port) as series:
            display.show_rollouts(series)
        summary = build_summary(
            time.monotonic() - began, series.generator.responses, series.finished
        )
        _write_reports(summary, series, out, display)
    display.show_heading("the demo has stopped, and its state is kept")
    reopen, resume = (
        target.format_command(one, "--workspace", str(out / "workspace"))
        for one in ("console", "up")
    )
    display.show_command("to open the console again", reopen)
    display.show_command("to serve its model again", resume)
    _check_last_outcome(series, target, out)


def run_cluster_demo(
    project: Path, out: Path, target: Target, display: Display, *, job: bool
) -> None:
    """Run the demo of a project in a cluster. The promoted model keeps serving afterwards.

    Raises:
        ExternalError: A rollout did not have the outcome that demo.yaml specifies.
    """
    from sluice.services.demo.cluster import ClusterDemo  # noqa: PLC0415 - slow to import
    from sluice.services.installation.cluster_services import connect  # noqa: PLC0415 - slow to import

    scenario, began = DemoScenario.load(project / "demo.yaml"), time.time()
    with connect(target) as installation, reserve_folder(out), display.show_console(target):
        demo = ClusterDemo(scenario, target, installation, display, job=job)
        folder = copy_project(project, out)
        prepare_data(scenario, folder, display.show_activity)
        demo.train(scenario.opening, folder)
        facts = demo.serve_first_model(folder)
        for act in scenario.acts:
            demo.train(act, folder)
        generator = demo.build_generator(folder)
        series = RolloutSeries(
            scenario=scenario, folder=folder, site=demo.site, generator=generator
        )
        with closing(demo.ledger), generator.run():
            display.show_rollouts(series)
        facts["first_verdict_seconds"] = round(series.finished[0].ended - began, 1)
        summary = build_summary(time.time() - began, generator.responses, series.finished) | facts
        _write_reports(summary, series, out, display)
    demo.show_next_steps()
    _check_last_outcome(series, target, out)


def _check_last_outcome(series: RolloutSeries, target: Target, out: Path) -> None:
    explain = target.format_command("rollout", "explain", series.scenario.deployment)
    series.finished[-1].check_outcome(f"see {out / 'report.html'}, or run `{explain}`")


@contextmanager
def _serve_first_model(
    scenario: DemoScenario, folder: Path, out: Path, port: int
) -> Iterator[RolloutSeries]:
    """Start a local installation that serves the first model, and a load generator."""
    home = Home(root=out / "home")
    with child_server(home, port, workspace=out / "workspace"):
        deploy_first_model(home, scenario.opening, folder)
        generator = LoadGenerator(
            url=f"http://127.0.0.1:{port}/v2/models/{scenario.deployment}/infer",
            plan=scenario.traffic,
            requests=build_requests(scenario.traffic, folder),
            ledger=SqliteLedger(home.root / "ledger.db"),
        )
        with generator.run():
            yield RolloutSeries(scenario=scenario, folder=folder, site=home, generator=generator)


def _write_reports(
    summary: dict[str, Any], series: RolloutSeries, out: Path, display: Display
) -> None:
    from sluice.services.demo.report import write_report  # noqa: PLC0415 - slow to import

    write_text_atomically(out / "summary.json", json.dumps(summary, indent=2))
    write_report(out / "report.html", summary, series.finished)
    display.show_summary(summary)
    display.show_line(f"{out / 'summary.json'}\n{out / 'report.html'}")
