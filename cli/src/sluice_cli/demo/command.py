"""Runs a demo: prepares the data, trains, serves, rolls out the candidates and reports."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from rich.live import Live
from rich.markup import escape
from rich.table import Table
from sluice.services.demo.load_generator import LoadGenerator
from sluice.services.demo.requests import build_requests
from sluice.services.demo.rollout import FinishedRollout, run_rollout
from sluice.services.demo.scenario import DemoScenario, ScenarioRollout
from sluice.services.demo.site import Site
from sluice.services.demo.summary import build_summary
from sluice.services.local import child_server
from sluice.services.target import Target
from sluice_kube.errors import ExternalError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.laptop.home import Home
from sluice_package.atomic_write import write_text_atomically

from sluice_cli.demo.live_view import log_rollout, render_screen
from sluice_cli.demo.workspace import (
    copy_project,
    prepare_data,
    reserve_folder,
    reserve_folder_and_port,
)
from sluice_cli.output import console, err_console, print_heading, print_line

REFRESH_PER_SECOND = 4
INTERRUPTED_MESSAGE = "interrupted; all processes of the demo have stopped"


def run_demo(project: Path, out: Path, port: int) -> None:
    """Run the demo of a project.

    Raises:
        ExternalError: A rollout did not have the outcome that demo.yaml specifies.
    """
    scenario = DemoScenario.load(project / "demo.yaml")
    try:
        with reserve_folder_and_port(out, port):
            summary = _run(scenario, project, out, port)
    except KeyboardInterrupt:
        err_console.print(INTERRUPTED_MESSAGE)
        raise
    _check_outcomes(summary)


def run_cluster_demo(project: Path, out: Path, target: Target, *, job: bool) -> None:
    """Run the demo of a project in a cluster. The promoted model keeps serving afterwards.

    Raises:
        ExternalError: A rollout did not have the outcome that demo.yaml specifies.
    """
    from sluice.services.cluster.installation import connect  # noqa: PLC0415 - slow to import

    from sluice_cli.demo.cluster import ClusterDemo  # noqa: PLC0415 - slow to import

    scenario, began = DemoScenario.load(project / "demo.yaml"), time.time()
    with connect(target) as installation, reserve_folder(out):
        demo = ClusterDemo(scenario, target, installation, job=job)
        folder = copy_project(project, out)
        prepare_data(scenario, folder)
        demo.train(scenario.opening, folder)
        facts = demo.serve_first_model(folder)
        for act in scenario.acts:
            demo.train(act, folder)
        generator = demo.build_generator(folder)
        with closing(demo.ledger), generator.run():
            finished = _run_rollouts(scenario, folder, demo.site, generator)
        facts["first_verdict_seconds"] = round(finished[0].ended - began, 1)
        summary = build_summary(time.time() - began, generator.responses, finished) | facts
        _write_reports(summary, finished, out, folder)
    demo.print_next_steps()
    _check_outcomes(summary)


def _check_outcomes(summary: dict[str, Any]) -> None:
    if any(rollout["outcome"] != rollout["expected"] for rollout in summary["rollouts"]):
        raise ExternalError(
            "a rollout did not have the outcome that demo.yaml expects; see the table above",
            code="UnexpectedOutcome",
        )


def _run(scenario: DemoScenario, project: Path, out: Path, port: int) -> dict[str, Any]:
    """Run the demo from raw tables to report, and return its summary."""
    began = time.monotonic()
    folder = copy_project(project, out)
    prepare_data(scenario, folder)
    _train_models(scenario, folder, out)
    with _serve_first_model(scenario, folder, out, port) as (home, generator):
        finished = _run_rollouts(scenario, folder, home, generator)
    summary = build_summary(time.monotonic() - began, generator.responses, finished)
    _write_reports(summary, finished, out, folder)
    return summary


def _train_models(scenario: DemoScenario, folder: Path, out: Path) -> None:
    from sluice_cli.training import train_with_progress  # noqa: PLC0415 - slow to import

    for act in (scenario.opening, *scenario.acts):
        print_heading(f"train {act.name}")
        train_with_progress(folder / act.project, out / "workspace")


@contextmanager
def _serve_first_model(
    scenario: DemoScenario, folder: Path, out: Path, port: int
) -> Iterator[tuple[Home, LoadGenerator]]:
    """Start a local installation that serves the first model, and a load generator."""
    home = Home(root=out / "home")
    with child_server(home, port, workspace=out / "workspace"):
        run_rollout(home, scenario.opening, folder / scenario.opening.deployment, lambda: None)
        generator = LoadGenerator(
            url=f"http://127.0.0.1:{port}/v2/models/{scenario.deployment}/infer",
            plan=scenario.traffic,
            requests=build_requests(scenario.traffic, folder),
            ledger=SqliteLedger(home.root / "ledger.db"),
        )
        with generator.run():
            yield home, generator


def _run_rollouts(
    scenario: DemoScenario, folder: Path, site: Site, generator: LoadGenerator
) -> list[FinishedRollout]:
    finished: list[FinishedRollout] = []

    def run(act: ScenarioRollout, update: Callable[[], None]) -> None:
        if act.traffic_from is not None:
            generator.skip_to(act.traffic_from)
        finished.append(run_rollout(site, act, folder / act.deployment, update))
        if generator.exhausted:
            raise ExternalError(
                f"{scenario.traffic.file}: the traffic ended before the demo; add rows, or lower"
                " traffic.per_second in demo.yaml",
                code="TooFewRows",
            )

    if not console.is_terminal:
        for act in scenario.acts:
            with log_rollout(site, generator, scenario.deployment, act) as update:
                run(act, update)
        return finished

    with Live(console=console, refresh_per_second=REFRESH_PER_SECOND) as live:

        def redraw() -> None:
            live.update(
                render_screen(site, generator, scenario.deployment, scenario.acts, finished)
            )

        for act in scenario.acts:
            run(act, redraw)
        redraw()
    return finished


def _write_reports(
    summary: dict[str, Any], finished: list[FinishedRollout], out: Path, folder: Path
) -> None:
    from sluice.services.demo.report import write_report  # noqa: PLC0415 - imports matplotlib

    write_text_atomically(out / "summary.json", json.dumps(summary, indent=2))
    write_report(out / "report.html", summary, finished, folder)
    print_line(_format_headline(summary))
    console.print(_summary_table(summary))
    print_line(escape(f"{out / 'summary.json'}\n{out / 'report.html'}"))


def _format_headline(summary: dict[str, Any]) -> str:
    return (
        f"{summary['requests']:,} requests, {summary['user_errors_outside_candidate']} errors "
        f"not caused by a candidate, {summary['wall_seconds']} s in total"
    )


def _summary_table(summary: dict[str, Any]) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("rollout", "outcome", "peak weight", "user errors", "rollback time", "cause"):
        table.add_column(column)
    for rollout in summary["rollouts"]:
        to_zero = rollout["first_bad_answer_to_zero_weight_seconds"]
        table.add_row(
            rollout["name"],
            rollout["outcome"],
            f"{rollout['peak_weight']}%",
            str(rollout["user_errors"]),
            "-" if to_zero is None else f"{to_zero} s",
            rollout["cause"],
        )
    return table
