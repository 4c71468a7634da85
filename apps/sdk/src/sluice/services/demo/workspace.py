"""Demo setup: reserves a folder and a port, copies the project and prepares its data."""

import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

from sluice_base.processes import run_program
from sluice_core.local.pid_file import read_pid_file
from sluice_kube.errors import ExternalError
from sluice_operator.backend.local.free_ports import require_free_port
from sluice_operator.backend.local.survivors import PID_FILE
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import exclusive_lock, lock_owner_pid

from sluice.services.demo.scenario import DemoScenario

SHOWN_LINES = 10
"""The number of trailing output lines that are shown for a failed script."""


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
