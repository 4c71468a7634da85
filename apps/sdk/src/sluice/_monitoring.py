"""The monitor, incidents and retraining."""

from collections.abc import Iterator

from sluice._base import ClientBase
from sluice._boundary import public, translate_errors
from sluice._monitoring_results import (
    Incident,
    MonitorReport,
    Retraining,
    build_incident,
    build_report,
    build_retraining,
)
from sluice._options import require_text
from sluice.errors import InvalidInputError


class Monitoring(ClientBase):
    """The methods of `Client` for the monitor, incidents and retraining."""

    @public
    def monitor(self, name: str) -> MonitorReport:
        """Return the monitor's findings for a deployment: drift, accuracy and business metrics.

        Raises:
            NotFoundError: The deployment does not exist.
        """
        from sluice.services.monitor.view import read_views

        return build_report(self._target, read_views(self._target, require_text(name, "name"))[0])

    @public
    def monitors(self) -> list[MonitorReport]:
        """Return the findings for all deployments, with alarms first."""
        from sluice.services.monitor.view import read_views

        return [build_report(self._target, view) for view in read_views(self._target, "")]

    def watch_monitor(self, name: str) -> Iterator[MonitorReport]:
        """Yield the findings for a deployment now, and again after each change."""
        from sluice.services.monitor.view import watch_views

        with translate_errors():
            for (view,) in watch_views(self._target, require_text(name, "name")):
                yield build_report(self._target, view)

    @public
    def incidents(self, deployment: str = "", *, only_open: bool = False) -> list[Incident]:
        """Return the incidents of one or all deployments: open ones first, then newest first.

        A `SluiceWarning` reports each incident that cannot be read.
        """
        from sluice.services.monitor.incidents import list_incidents

        found, _ = list_incidents(self._target, deployment, only_open=only_open)
        return [build_incident(one) for one in found]

    @public
    def incident(self, name: str) -> Incident:
        """Return an incident, such as `churn-1`, with its evidence and timeline.

        Raises:
            NotFoundError: The incident does not exist.
        """
        from sluice.services.monitor.incidents import get_incident

        return build_incident(get_incident(self._target, require_text(name, "name")))

    @public
    def acknowledge_incident(self, name: str, *, reason: str = "") -> Incident:
        """Record that you are handling an incident. Its state changes at the next check."""
        return self._act_on_incident(name, "Acknowledge", reason, "reason")

    @public
    def add_incident_note(self, name: str, text: str) -> Incident:
        """Add a note to the timeline of an incident, which may be closed."""
        return self._act_on_incident(name, "Note", require_text(text, "text"), "text")

    @public
    def close_incident(self, name: str, *, reason: str = "") -> Incident:
        """Close an incident. Its alarms open a new one only if they double, or clear and recur."""
        return self._act_on_incident(name, "Close", reason, "reason")

    def _act_on_incident(self, name: str, verb: str, text: str, argument: str) -> Incident:
        from sluice.services.monitor.incidents import record_action

        name = require_text(name, "name")
        return build_incident(record_action(self._target, name, verb, text, f"`{argument}`"))

    @public
    def retrain(self, name: str, *, reason: str = "", force: bool = False) -> Retraining:
        """Request the next version of a deployed model, and return without waiting for it.

        The monitor trains the model as `spec.retraining` specifies, and then starts its rollout.

        Args:
            name: The name of the deployment.
            reason: A text that is stored with the run and the model.
            force: Whether to start before `minInterval` has passed.

        Raises:
            InvalidInputError: The deployment has no `spec.retraining`.
            NotFoundError: The deployment does not exist.
        """
        from sluice.services.monitor import retraining

        try:
            run = retraining.request_run(
                self._target, require_text(name, "name"), reason, force=force
            )
        except retraining.InvalidReasonError as error:
            raise InvalidInputError(f"`reason`: {error}", code="InvalidValue") from None
        retraining.warn_if_stalled(self._target, [run])
        return build_retraining(self._target, run)

    @public
    def retrainings(self, name: str) -> list[Retraining]:
        """Return the manual and automatic retraining runs of a deployment, oldest first."""
        from sluice.services.monitor.retraining import read_runs

        runs = read_runs(self._target, require_text(name, "name"))
        return [build_retraining(self._target, run) for run in runs]
