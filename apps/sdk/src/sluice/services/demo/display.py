"""What a demo needs from its front end, and the rollouts that the front end shows."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from sluice_kube.errors import ExternalError
from sluice_operator.rollout.status import Status

from sluice.services.demo.load_generator import LoadGenerator
from sluice.services.demo.rollout import FinishedRollout, is_paused_by_outage, run_rollout
from sluice.services.demo.scenario import DemoScenario, ScenarioRollout
from sluice.services.demo.site import Site
from sluice.services.installation.target import Target
from sluice.services.rollouts.snapshot import Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutSeries:
    """The rollouts of a scenario's candidates, under simulated traffic."""

    scenario: DemoScenario
    folder: Path
    site: Site
    generator: LoadGenerator
    finished: list[FinishedRollout] = field(default_factory=list)

    def run(
        self, watch: Callable[[ScenarioRollout], AbstractContextManager[Callable[[], None]]]
    ) -> None:
        """Roll out each candidate, until one has an unexpected outcome.

        `watch` yields the function that is called after each poll.

        Raises:
            ExternalError: The traffic ended or failed before the last rollout.
        """
        for act in self.scenario.acts:
            with watch(act) as update:
                if act.traffic_from is not None:
                    self.generator.skip_to(act.traffic_from)
                poll = partial(self._poll, update)
                self.finished.append(
                    run_rollout(self.site, act, self.folder / act.deployment, poll)
                )
            if not self.finished[-1].is_expected:
                return

    def _poll(self, update: Callable[[], None], status: Status) -> None:
        if error := self.generator.failure:
            raise ExternalError(
                f"the demo's traffic has stopped: {error!r}",
                hint=f"check {self.scenario.traffic.file}, and run the demo again",
                code="PredictionFailed",
            ) from error
        if self.generator.exhausted:
            raise ExternalError(
                f"{self.scenario.traffic.file}: the traffic ended before the demo:"
                f" {status.shown_phase}, {status.message}",
                hint="add rows, or lower traffic.per_second in demo.yaml",
                code="TooFewRows",
            )
        self.generator.is_slowed = is_paused_by_outage(status)
        update()

    def read_snapshot(self) -> Snapshot:
        """Return the current state of the deployment, which is already serving."""
        return Snapshot(body=self.site.rollouts.find(self.scenario.deployment))


class Display(Protocol):
    """Shows the stages of a demo. All text is plain."""

    def show_heading(self, text: str) -> None:
        """Start a section."""
        ...

    def show_line(self, text: str) -> None:
        """Show a line of text."""
        ...

    def show_command(self, purpose: str, command: str) -> None:
        """Show a command that the user can copy."""
        ...

    def show_activity(self, text: str) -> AbstractContextManager[object]:
        """Show that something is running while the block lasts."""
        ...

    def show_console(self, target: Target) -> AbstractContextManager[object]:
        """Serve the web console while the block lasts, and show its address."""
        ...

    def show_training(self, file: Path, workspace: Path) -> None:
        """Train a project locally, and show its steps and its result."""
        ...

    def show_rollouts(self, series: RolloutSeries) -> None:
        """Run the series, and show its progress."""
        ...

    def show_summary(self, summary: dict[str, Any]) -> None:
        """Show the contents of summary.json."""
        ...
