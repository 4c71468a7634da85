"""Does the work of the retraining worker at once, in this process."""

import io
import json
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path

from sluice_base.environment import override_variables
from sluice_components.predict.job import LEDGER_URL, ModelChoice
from sluice_components.register.signatures import SIGNING_KEY
from sluice_components.registry import connect
from sluice_core.api.v1alpha1 import Spec
from sluice_ledger.interface import Ledger
from sluice_monitor.retraining.launcher import TRAINER, Report, Request, Task
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.settings import STEPS

from sluice.services.backtest.result import BacktestResult
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice.services.backtest.worker import report_backtest
from sluice.services.installation.model_registry import tracking_uri


@dataclass(kw_only=True)
class InlineLauncher:
    """A `Launcher` whose tasks take no simulated time."""

    project: Path
    workspace: Path
    ledger: Ledger
    clock: Callable[[], datetime]
    export: Callable[[], None]
    """Writes the project's source as it is now."""
    first_model: str = ""
    trained: list[tuple[datetime, Report]] = field(default_factory=list)
    """The result of each training run that the monitor has started."""
    reports: dict[str, Report] = field(default_factory=dict)
    started: int = 0

    @property
    def registry(self) -> str:
        """The tracking URI of the workspace."""
        return tracking_uri(self.workspace)

    def train(self, request: Request, project: Path | None = None) -> Report:
        """Run a training or a check on the current table."""
        self.export()
        runner = ModuleRunner(None, {})
        runner.inline_steps = frozenset(STEPS)
        self.workspace.mkdir(exist_ok=True)
        connect(self.registry)  # otherwise a second process would create the registry too
        file, unseen = project or self.project, io.StringIO()
        options = TrainingOptions(file=file, workspace=self.workspace, runner=runner)
        # A simulated run must stay out of the real audit log, and must not sign its model.
        hidden = override_variables({LEDGER_URL: None, SIGNING_KEY: None})
        with hidden, redirect_stdout(unseen), redirect_stderr(unseen):
            return carry_out(request, options)

    def start(self, task: Task) -> str:
        """See `Launcher`."""
        request = task.request
        if request.name not in self.reports:
            self.started += 1
            backtest = partial(self._backtest, request)
            report = report_backtest(backtest) if request.backtest else self.train(request)
            self.reports[request.name] = report
            if not request.is_check:
                self.trained.append((self.clock(), report))
        return request.name

    def _backtest(self, request: Request) -> BacktestResult:
        self.export()
        body = json.loads(request.backtest)
        place = Place(
            body=body,
            spec=Spec.model_validate(body["spec"]),
            registry=self.registry,
            ledger=self.ledger,
            actor=TRAINER,
            now=self.clock(),
        )
        model = ModelChoice(uri=body["status"]["candidate"]["uri"])
        return run_backtest(place, model, BacktestOptions(project=self.project), lambda *_: None)

    def poll(self, _namespace: str, name: str, /) -> Report | None:
        """See `Launcher`."""
        return self.reports.get(name)

    def release(self, name: str) -> None:
        """See `Launcher`."""
        self.reports.pop(name, None)

    def close(self) -> None:
        """See `Launcher`."""
