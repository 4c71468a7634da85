"""Local mode as a user runs it: the `sluice` command, real processes, real traffic."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import yaml
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import read_snapshot
from sluice.services.rollouts.view import build_view
from sluice_core.api.load import parse
from sluice_core.local.process import read_pid_file
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.backend.local.supervisor import list_survivors
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import lock_owner_pid
from sluice_operator.rollout.revision import build_revision

from support.cli import command_line
from support.eventually import START_SECONDS, eventually
from support.local.packages import COMMON, asking, copy_of, region_package
from support.local.users import Users

NAME = "loans"
BIN = Path(sys.executable).parent


@dataclass(frozen=True)
class Ran:
    """One `sluice` command that has ended."""

    code: int
    out: str
    err: str


@dataclass(kw_only=True)
class Laptop:
    """One installation."""

    folder: Path
    port: int = field(default_factory=lambda: PortPool().acquire())
    packages: int = 0
    in_process: bool = False
    """Whether commands other than `up` run in this process, which saves their imports."""

    @property
    def home(self) -> Home:
        return Home(root=self.folder / "home")

    def command(self, *words: str) -> list[str]:
        """The `sluice` command line for this state directory."""
        return [str(BIN / "sluice"), *words, "--home", str(self.home.root)]

    def run(self, *words: str) -> Ran:
        """Run `sluice ...` without checking the result."""
        command = self.command(*words)
        if self.in_process and words[0] != "up":
            ran = command_line.sluice(self.folder, *command[1:])
        else:
            ran = subprocess.run(command, capture_output=True, text=True, check=False)
        return Ran(ran.returncode, ran.stdout, ran.stderr)

    def sluice(self, *words: str) -> str:
        """Run `sluice ...`, which must succeed, and return its output."""
        ran = self.run(*words)
        assert ran.code == 0, f"sluice {' '.join(words)}: {ran.err or ran.out}\n{self.log()}"
        return ran.out

    def up_words(self) -> list[str]:
        """The `sluice up` arguments for this installation, without the state directory."""
        return ["up", "--port", str(self.port), "--workspace", str(self.folder / "workspace")]

    def up(self) -> int:
        """Start the installation, and return the controller's process."""
        said = self.sluice(*self.up_words())
        assert f"(pid {self.controller()})" in said
        return self.controller()

    def log(self) -> str:
        """The end of the controller's log."""
        file = self.home.root / "logs" / "controller.log"
        return file.read_text()[-3000:] if file.exists() else ""

    def package(self, *, knows_rare: bool = True) -> Path:
        """A model package that was not served before."""
        original = self.folder / "packages" / f"original-{knows_rare}"
        if not original.exists():
            region_package(original, knows_rare=knows_rare)
        self.packages += 1
        return copy_of(original, self.folder / "packages" / str(self.packages))

    def document(self, package: Path, name: str = NAME, **spec: Any) -> dict[str, Any]:
        """A ModelDeployment that specifies a package."""
        return {
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ModelDeployment",
            "metadata": {"name": name},
            "spec": {"model": {"uri": package.as_uri()}, **spec},
        }

    def write(self, document: Mapping[str, Any]) -> str:
        """The document in a file."""
        file = self.folder / "deployment.yaml"
        file.write_text(yaml.safe_dump(document, sort_keys=False))
        return str(file)

    def apply(self, package: Path, name: str = NAME, **spec: Any) -> str:
        """Run `sluice apply`, and return the name of the desired revision."""
        document = self.document(package, name, **spec)
        self.sluice("apply", "-f", self.write(document))
        return build_revision(name, parse(document).spec).name

    def view(self, name: str = NAME) -> dict[str, Any]:
        """What `sluice rollout get -o json` prints, without the second that a process takes."""
        target = Target(home=self.home.root)
        return build_view(target, read_snapshot(target, self.home.rollouts, name))

    def until(
        self,
        check: Callable[[dict[str, Any]], Any],
        name: str = NAME,
        within: float = START_SECONDS,
    ) -> dict[str, Any]:
        """Return the first view that meets a condition."""
        try:
            return eventually(
                lambda: seen if check(seen := self.seen(name)) else None, within, every=0.05
            )
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.seen(name)}\n{self.log()}") from error

    def seen(self, name: str = NAME) -> dict[str, Any]:
        """The view; empty before the first reconciliation."""
        known = name in self.home.deployments() and "status" in self.home.rollouts.find(name)
        return self.view(name) if known else {"phase": ""}

    def until_phase(self, phase: str, name: str = NAME) -> dict[str, Any]:
        """The view of a deployment once it reaches a phase."""
        return self.until(lambda seen: seen["phase"] == phase, name)

    def serve_first(self, name: str = NAME, **spec: Any) -> str:
        """Deploy the first model, wait until it serves, and return the name of its revision."""
        revision = self.apply(self.package(), name, strategy=IMMEDIATE, **spec)
        seen = self.until(lambda seen: seen["phase"] in {"Healthy", "Failed"}, name)
        assert seen["phase"] == "Healthy", seen["message"]
        return revision

    def try_candidate(self, plan: Mapping[str, Any]) -> tuple[str, str]:
        """Return stable and a candidate that share the traffic equally during an analysis.

        A model server takes seconds to start, so a rollout that is at this point is reused.
        """
        if not is_analysing_half(self.view()):
            self.rest()
            self.apply(self.package(), **plan)
        seen = self.until(is_analysing_half)
        return seen["stable"], seen["candidate"]

    def rest(self) -> None:
        """Abort the rollout that is in progress, if there is one."""
        if self.view()["phase"] not in AT_REST:
            self.sluice("rollout", "abort", NAME)
        self.until(lambda seen: seen["phase"] in AT_REST)

    def url(self, name: str = NAME) -> str:
        """The model's URL."""
        return f"http://127.0.0.1:{self.port}/v2/models/{name}/infer"

    def users(self, per_second: float = 20, region: str = COMMON, **more: Any) -> Users:
        """Users who send requests for one region, and slow down on a busy machine.

        At a fixed rate, a healthy server that gets too little CPU would reject requests with 503.
        """
        url = self.url(more.pop("name", NAME))
        more.setdefault("max_open", 16)
        return Users(url=url, per_second=per_second, say=lambda _: asking(region), **more)

    def ask(self, name: str = NAME, **headers: str) -> httpx.Response:
        """One request of one user."""
        sent = {key.replace("_", "-"): value for key, value in headers.items()}
        return httpx.post(
            self.url(name), json=asking(COMMON), headers=sent, timeout=20, trust_env=False
        )

    def controller(self) -> int:
        """The process of the controller."""
        pid = lock_owner_pid(self.home)
        assert pid is not None, f"nothing is up\n{self.log()}"
        return pid

    def processes(self) -> dict[str, int]:
        """`envoy` and each running revision, with their process IDs."""
        files = list_survivors(self.home.root)
        return {one.parent.name: pid for one in files if (pid := read_pid_file(one))}

    def kill(self, role: str, how: signal.Signals = signal.SIGKILL) -> int:
        """Send a signal to Envoy, or to the model server of a revision."""
        pid = self.processes()[role]
        os.kill(pid, how)
        return pid


IMMEDIATE = {"type": "Immediate"}
AT_REST = frozenset({"Healthy", "RolledBack"})


def is_analysing_half(seen: Mapping[str, Any]) -> bool:
    """Return whether an analysis is running, and two ready revisions have half the traffic each."""
    if seen["phase"] != "Progressing" or not seen["step"] or not seen["observed"]:
        return False
    half = {seen["stable"]: 50, seen["candidate"]: 50}
    is_split = seen["observed"]["weights"] == half and half.keys() <= set(seen["ready"])
    return bool(is_split and seen["step"]["title"] == "analysis")


def canary(*steps: dict[str, Any], **more: Any) -> dict[str, Any]:
    """A strategy of these steps."""
    return {"type": "Canary", "steps": list(steps), **more}


DEFAULT_ERRORS = {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "2"}
ERRORS = DEFAULT_ERRORS | {"maxBurst": 1}
"""Decides sooner than the default, for tests that are not about statistics."""


def watched(weight: int) -> dict[str, Any]:
    """A share of the traffic for longer than any test takes; the gate is armed meanwhile."""
    steps = (
        {"setWeight": weight},
        {"analysis": {"gates": ["errors"], "minDuration": "10m", "maxDuration": "1h"}},
        {"setWeight": 100},
    )
    return {"strategy": canary(*steps), "gates": [ERRORS]}


WATCHED_HALF = watched(50)


def children_of(pid: int) -> Sequence[int]:
    """Processes that a process has started and that still run."""
    found = Path(f"/proc/{pid}/task").glob("*/children")
    return [int(child) for file in found for child in text_of(file).split()]


def text_of(file: Path) -> str:
    """The contents of a file in /proc; empty once its process or thread has exited."""
    try:
        return file.read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def is_alive(pid: int) -> bool:
    """A zombie is not alive, unless its other threads are still exiting and hold its sockets."""
    fields = text_of(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    return bool(fields) and (fields[0] != "Z" or int(fields[17]) > 1)  # state and num_threads


@contextmanager
def laptop_in(folder: Path, *, in_process: bool = False) -> Iterator[Laptop]:
    """Run an installation, and stop all of its processes afterwards."""
    laptop = Laptop(folder=folder, in_process=in_process)
    laptop.up()
    try:
        yield laptop
    finally:
        pids = list(laptop.processes().values())
        laptop.sluice("down")
        assert not any(is_alive(pid) for pid in pids), "a process was left behind"
