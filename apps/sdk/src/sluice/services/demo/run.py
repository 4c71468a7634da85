"""Runs a demo: prepares the data, trains, serves, rolls out the candidates and reports."""

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from pathlib import Path
from typing import Any

from sluice_base.processes import run_program
from sluice_core.local.process import read_pid_file
from sluice_kube.errors import ExternalError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.backend.local.free_ports import require_free_port
from sluice_operator.backend.local.supervisor import PID_FILE
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import exclusive_lock, lock_owner_pid
from sluice_package.atomic_write import write_text_atomically

from sluice.services.demo.display import Display, RolloutSeries
from sluice.services.demo.load_generator import LoadGenerator, build_requests
from sluice.services.demo.rollout import deploy_first_model
from sluice.services.demo.scenario import DemoScenario
from sluice.services.demo.summary import build_summary
from sluice.services.installation.local.control import child_server
from sluice.services.installation.target import Target

SHOWN_LINES = 10
"""The number of trailing output lines that are shown for a failed script."""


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


@contextmanager
def reserve_folder_and_port(out: Path, port: int) -> Iterator[None]:
    """Reserve the folder and port for a demo before anything is deleted or trained.

    Raises:
        ExternalError: Another demo or a local installation is running in the folder.
        PortTakenError: Another program is listening on the port.
    """
    with reserve_folder(out):
        require_free_port(port, "--port")
        yield


@contextmanager
def reserve_folder(out: Path) -> Iterator[None]:
    """Reserve the folder for a demo.

    Raises:
        ExternalError: Another demo or a local installation is running in the folder.
    """
    out.mkdir(parents=True, exist_ok=True)
    with exclusive_lock(out / "lock", lambda pid: _already_running(out, pid)):
        _check_not_running(Home(root=out / "home"))
        yield


def is_demo_running(home: Path) -> bool:
    """Return whether a state directory belongs to a demo that is running now."""
    is_demo = (home.parent / "project" / "demo.yaml").exists()
    return is_demo and lock_owner_pid(Home(root=home.parent)) is not None


def _already_running(out: Path, pid: str) -> ExternalError:
    return ExternalError(
        f"{out}: another demo is using this folder (pid {pid or 'unknown'})",
        hint="wait for it, or choose another folder with --out and another port with --port",
        code="DemoRunning",
    )


def _check_not_running(home: Home) -> None:
    """Check that an earlier demo's installation is not running, because it will be deleted."""
    pid = lock_owner_pid(home) or read_pid_file(home.root / "envoy" / PID_FILE)
    if pid is not None:
        raise ExternalError(
            f"{home.root}: Sluice is running there (pid {pid}), and the demo would erase it",
            hint=f"run `sluice down --home {home.root}` first, or choose another folder with --out",
            code="AlreadyRunning",
        )


def copy_project(project: Path, out: Path) -> Path:
    """Copy the project to the output folder, and delete the files of any earlier demo."""
    folder = out / "project"
    for old in (folder, out / "home", out / "workspace"):
        shutil.rmtree(old, ignore_errors=True)
    ignored = shutil.ignore_patterns("raw", "__pycache__")
    shutil.copytree(project, folder, ignore=ignored)
    return folder


def prepare_data(
    scenario: DemoScenario,
    folder: Path,
    show_activity: Callable[[str], AbstractContextManager[object]] = nullcontext,
) -> None:
    """Run the scripts that write the raw tables and the traffic.

    Raises:
        ExternalError: A script failed. The message includes the end of its output.
    """
    for program in scenario.prepare:
        with show_activity(f"preparing data: {program}"):
            ran = run_program([sys.executable, program], cwd=folder)
        if ran.returncode:
            raise ExternalError(
                _format_failure(folder / program, ran), code="DataPreparationFailed"
            )


def _format_failure(program: Path, ran: "subprocess.CompletedProcess[str]") -> str:
    lines = (ran.stderr.strip() or ran.stdout.strip() or "(no output)").splitlines()
    words = "\n".join(f"  {line}" for line in lines[-SHOWN_LINES:])
    return (
        f"{program}: data preparation failed with exit code {ran.returncode}:\n{words}\n"
        "fix the error above, and run `sluice demo` again"
    )
