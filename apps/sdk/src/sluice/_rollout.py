"""The rollout of a deployment, with its status, history and explanation."""

import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Any

from typing_extensions import override

from sluice._base import PathLike, make_absolute
from sluice._boundary import public
from sluice._options import Seconds, require_text, to_seconds
from sluice._rollout_results import (
    Attempt,
    Explanation,
    Hold,
    RolloutStatus,
    build_status,
)
from sluice.errors import (
    InvalidInputError,
    NotFoundError,
    RolloutError,
    SluiceError,
    WaitTimeoutError,
)
from sluice.services.installation.target import Target
from sluice.services.messages import notices
from sluice.services.messages.python_wording import render
from sluice.services.messages.wrapping import wrap_text

if TYPE_CHECKING:
    from sluice.services.history.source import ReplayedAttempt
    from sluice.services.rollouts.waiting import Model

WAIT_SECONDS = 600.0


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Rollout:
    """The rollout of a deployment. Every method reads the current state.

    A rollout from `Client.deploy` stands for the model that was deployed: it never waits for,
    explains or controls another one. A rollout from `Client.rollout` stands for whichever model
    the deployment specifies.

    The actions, from `pause` to `undo`, return the new status. They raise `RolloutError` if the
    controller ignores them, and `WaitTimeoutError` if they are still pending after five seconds.
    Their argument `reason` is stored in the record of the rollout. With `holds=status.holds`, an
    action releases no hold that has appeared since you read that status.

    Attributes:
        name: The name of the deployment.
    """

    name: str
    _target: Target
    _model: "Model | None" = field(default=None)

    @public
    def status(self) -> RolloutStatus:
        """Return the current status of the deployment."""
        from sluice.services.rollouts.status import take_snapshot

        return build_status(self._target, take_snapshot(self._target, self._read()))

    @public
    def wait(
        self, *, timeout: Seconds | None = WAIT_SECONDS, progress: bool = False, bake: bool = False
    ) -> RolloutStatus:
        """Wait until the model serves all requests, and return the status.

        A `SluiceWarning` reports when the rollout needs traffic, labels or a user's decision. A
        timeout or Ctrl-C ends only the wait, and the rollout continues.

        Args:
            timeout: The limit in seconds or as `10m`, or None for no limit.
            progress: Whether to print each step to standard error.
            bake: Whether to also wait for the end of the bake period after the promotion, in which
                guardrails can still roll the model back.

        Raises:
            RolloutError: The model was rolled back or superseded, or cannot serve requests.
            UnavailableError: Sluice is not running.
            WaitTimeoutError: The timeout expired.
        """
        from sluice.services.rollouts.waiting import wait_for_model

        timeout = parse_timeout(timeout)
        with show_progress(is_shown=progress):
            wait_for_model(self._target, self.name, self._model, timeout, bake=bake)
        return self.status()

    @public
    def history(self) -> tuple[Attempt, ...]:
        """Return the deployment's finished attempts, oldest first."""
        from sluice_base.masking import hide_passwords

        from sluice.services.rollouts.snapshot import Snapshot
        from sluice.services.rollouts.status import open_rollouts
        from sluice.services.rollouts.undos import find_undos, read_history

        snapshot = Snapshot(body=self._read())
        return tuple(
            Attempt(
                number=past.number,
                model=hide_passwords(past.revision.uri),
                outcome=past.outcome,
                cause=past.cause,
                peak_weight=past.peak_weight,
                ended_at=past.ended_at or snapshot.now,
            )
            for past in read_history(snapshot, find_undos(open_rollouts(self._target), snapshot))
        )

    @public
    def explain(
        self, *, attempt: int | None = None, at: int | str = "", html: PathLike | None = None
    ) -> Explanation:
        """Explain each decision of an attempt, and what would have changed it.

        Args:
            attempt: The number of the attempt. Defaults to the latest one of this rollout.
            at: Selects one decision, by its number or by a time such as `14:03:27` (UTC).
            html: A file to which an HTML report is written.
        """
        from sluice.services.history.source import load_attempt

        record = load_attempt(self._target, self.name, self._await_attempt(attempt))
        return _explain(record, at, html)

    @public
    def replay(self, *, attempt: int | None = None) -> int:
        """Replay every recorded decision of an attempt, and return how many there are.

        Raises:
            RolloutError: A replayed decision differs from the record.
        """
        from sluice.services.history.audit_links import verify_attempt

        record = verify_attempt(self._target, self.name, self._await_attempt(attempt))
        for number in record.mismatched:
            raise RolloutError(_format_mismatch(record, number), code="ReplayMismatch")
        return len(record.replay)

    def pause(self, reason: str = "") -> RolloutStatus:
        """Pause the rollout at its current traffic. Guardrails stay active."""
        return self._act("Pause", reason)

    def resume(self, reason: str = "", *, holds: Iterable[Hold] | None = None) -> RolloutStatus:
        """Resume a paused rollout."""
        return self._act("Resume", reason, holds=holds)

    def promote(
        self,
        reason: str = "",
        *,
        full: bool = False,
        holds: Iterable[Hold] | None = None,
        findings: Iterable[str] | None = None,
    ) -> RolloutStatus:
        """Approve the waiting step or, with `full`, skip all remaining steps and their gates."""
        return self._act(
            "PromoteFull" if full else "Promote", reason, holds=holds, findings=findings
        )

    def accept(
        self,
        reason: str = "",
        *,
        holds: Iterable[Hold] | None = None,
        findings: Iterable[str] | None = None,
    ) -> RolloutStatus:
        """Accept a trade-off, or keep a model whose promotion late labels contradict.

        Like `promote` and `skip`, this waives only the findings in `holds`, or those that
        `findings` names as `GATE`, `GATE/CONCERN` or `VerdictOverturned`.
        """
        return self._act("Accept", reason, holds=holds, findings=findings)

    def skip(
        self,
        reason: str = "",
        *,
        holds: Iterable[Hold] | None = None,
        findings: Iterable[str] | None = None,
    ) -> RolloutStatus:
        """Skip the current step, including its analysis."""
        return self._act("SkipStep", reason, holds=holds, findings=findings)

    def abort(self, reason: str = "") -> RolloutStatus:
        """Roll back the candidate now."""
        return self._act("Abort", reason)

    def retry(self, reason: str = "") -> RolloutStatus:
        """Roll out a model again after it failed or was rolled back."""
        return self._act("Retry", reason)

    def undo(self, reason: str = "", *, force: bool = False) -> RolloutStatus:
        """Roll back to the previous stable model.

        A second undo, or one that restores a rolled-back model, requires `force`.
        """
        return self._act("Undo", reason, force=force)

    @public
    def _act(
        self,
        verb: str,
        reason: str,
        *,
        force: bool = False,
        holds: Iterable[Hold] | None = None,
        findings: Iterable[str] | None = None,
    ) -> RolloutStatus:
        from sluice.services.rollouts.actions import request_action
        from sluice.services.rollouts.waiting import wait_for_revision

        reason = require_text(reason, "reason") if reason else ""
        keys = None if holds is None else _list_keys(holds)
        named = None if findings is None else _list_findings(findings, holds)
        revision = wait_for_revision(self._target, self.name, self._model) if self._model else ""
        result = request_action(
            self._target,
            self.name,
            verb,
            reason,
            force=force,
            # An earlier attempt can have the same model under another name than the spec's.
            revision="" if verb == "Retry" else revision,
            holds=keys,
            findings=named,
        )
        if result.state == "ignored":
            raise RolloutError(f"{verb} was ignored: " + result.warning, code="ActionIgnored")
        if result.state == "pending":
            raise WaitTimeoutError(
                f"requested {result.summary}, but " + result.warning, code="ActionPending"
            )
        if result.warning:
            notices.warn(result.warning)
        return self.status()

    def _read(self) -> dict[str, Any]:
        from sluice.services.rollouts.status import open_rollouts

        return dict(open_rollouts(self._target).find(self.name))

    def _await_attempt(self, attempt: int | None) -> int:
        from sluice.services.rollouts.waiting import find_attempt, wait_for_record

        body = self._read()
        if attempt is None:
            latest = (body.get("status") or {}).get("attempt", 0)
            attempt = find_attempt(body, self._model) if self._model else latest
            if not attempt:
                raise NotFoundError(
                    f"{self.name}: the deployment's history has no attempt of this model",
                    hint="if it was just deployed, call `wait()` first",
                    code="AttemptNotFound",
                )
        wait_for_record(self._target, body, _require_attempt(attempt))
        return attempt

    @override
    def __repr__(self) -> str:
        from sluice_base.masking import hide_passwords

        model = f", model={hide_passwords(self._model.uri)!r}" if self._model else ""
        return f"Rollout(name={self.name!r}{model})"

    def _repr_html_(self) -> str | None:
        try:
            return self.status()._repr_html_()
        except SluiceError:  # the notebook then shows the plain `repr`
            return None


@public
def explain_record(
    file: PathLike, *, attempt: int | None = None, at: int | str = "", html: PathLike | None = None
) -> Explanation:
    """Explain an attempt from a YAML file with RolloutRuns, without an installation.

    Args:
        file: The output of `kubectl get rrun -o yaml` for one deployment.
        attempt: The number of the attempt. Defaults to the latest one.
        at: Selects one decision, by its number or by a time such as `14:03:27` (UTC).
        html: A file to which an HTML report is written.
    """
    from sluice.services.history.source import load_attempt

    number = 0 if attempt is None else _require_attempt(attempt)
    return _explain(load_attempt(make_absolute(file), "", number), at, html)


def _list_keys(holds: object) -> tuple[str, ...]:
    given: list[Any] = list(holds) if isinstance(holds, Iterable) else [holds]
    if not all(isinstance(one, Hold) for one in given):
        raise InvalidInputError(
            f"`holds` is {holds!r}", hint="pass items of `status().holds`", code="InvalidValue"
        )
    return tuple(one.key for one in given if one.key)


def _list_findings(findings: object, holds: object) -> list[str]:
    is_list = isinstance(findings, Iterable) and not isinstance(findings, str)
    if holds is not None:
        raise InvalidInputError(
            "both `holds` and `findings` are set", hint="pass only one", code="InvalidValue"
        )
    given: Any = findings if is_list else [findings]
    return [require_text(one, "findings") for one in given]


def _require_attempt(attempt: object) -> int:
    if not isinstance(attempt, int) or attempt < 1:
        raise InvalidInputError(
            f"`attempt` is {attempt!r}",
            hint="pass a number from `history()`, or omit it",
            code="InvalidValue",
        )
    return attempt


def _explain(record: "ReplayedAttempt", at: int | str, html: PathLike | None) -> Explanation:
    from sluice.services.history import explain

    decisions = explain.select_decisions(record, str(at), "at")
    if html is not None:
        from sluice.services.rollout_page.page import write_report

        write_report(make_absolute(html), record, decisions)
    for number in islice(record.mismatched, 1):
        notices.warn(_format_mismatch(record, number))
    found: Mapping[str, Any] = explain.decisions_to_dict(record, decisions)
    return Explanation(
        name=record.name,
        attempt=record.attempt,
        outcome=found["outcome"]["result"],
        summary=explain.format_outcome(record),
        why=record.why,
        notes=tuple(record.notes),
        decisions=tuple(found["decisions"]),
        _texts=tuple(explain.format_decision(record, one) for one in decisions),
    )


def _format_mismatch(record: "ReplayedAttempt", number: int) -> str:
    return (
        f"{record.name}: decision {number} of attempt {record.attempt}"
        f" {record.describe_mismatch(number)}"
    )


def parse_timeout(timeout: Seconds | None) -> float | None:
    """Return the seconds of a timeout, or None for no limit."""
    return None if timeout is None else to_seconds(timeout, "timeout")


@contextmanager
def show_progress(*, is_shown: bool) -> Iterator[None]:
    """Print the progress messages of the block to standard error, if requested."""
    if not is_shown:
        yield
        return

    def show(text: str) -> None:
        print(wrap_text(render(text), indent="    "), file=sys.stderr)  # noqa: T201 - requested

    with notices.listen(notices.Listener(inform=show)):
        yield
