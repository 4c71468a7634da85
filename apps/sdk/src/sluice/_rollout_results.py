"""The values that describe a rollout: its status, attempts, explanation and plan."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from html import escape
from typing import TYPE_CHECKING, Any

from typing_extensions import override

from sluice._display import format_card, format_table
from sluice.services.messages.python_wording import render, render_stored

if TYPE_CHECKING:
    from sluice_judge.explain.result import Explanation as LossExplanation

    from sluice.services.installation.target import Target
    from sluice.services.rollouts.snapshot import Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class GateStatus:
    """The evidence of one gate in the current or latest attempt.

    Attributes:
        name: The name of the gate.
        verdict: `Safe`, `Harm` or `Inconclusive`.
        samples: The number of observations so far.
        explanation: The evidence in words.
        concern: A finding that stops the rollout until it is resolved or accepted, such as
            `FlagsMoved`, or None.
        remaining_reviews: About how many more rows of the review queue the gate needs labelled.
    """

    name: str
    verdict: str
    samples: int
    explanation: str = field(repr=False)
    concern: str | None = field(default=None, repr=False)
    remaining_reviews: int = field(default=0, repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Hold:
    """One reason why a candidate cannot advance.

    Attributes:
        kind: The cause, such as `Approval`, `Analysis` or `Finding`.
        message: Why the candidate is held.
        remedy: What releases the hold.
        blocking: Whether the rollout waits for it now. Otherwise, it only limits a later step.
        needs_user: Whether the rollout is unlikely to continue unless a user acts.
        key: An opaque identifier, which is valid for one attempt.
    """

    kind: str
    message: str
    remedy: str = field(repr=False)
    blocking: bool
    needs_user: bool = field(repr=False)
    key: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutStatus:
    """The status of a deployment at one moment.

    Attributes:
        name: The name of the deployment.
        phase: The phase, such as `Healthy`. It is `Pending` until the controller has processed the
            latest change, and `Stopped` while local mode is not running.
        message: The current problem, or what the rollout is waiting for.
        stable: The URI of the stable model, if there is one.
        candidate: The URI of the model that is being rolled out, if there is one.
        weight: The percentage of the traffic that is assigned to the candidate.
        gates: The evidence of each gate.
        details: The complete status, with the keys of `sluice rollout get -o json`.
        overturned: How labels that arrived after the last promotion contradict it, or None.
        backtest: The result of the latest candidate's backtest, or None.
        routes: How a waiting rollout can reach a verdict, fastest first.
        base_url: The URL for the clients of your own server, or None for a package. In a cluster,
            it is a path on the gateway.
        holds: Every reason why the candidate cannot advance, the most pressing first.
        promotion_at: When the candidate is expected to be promoted at the recent rate of data, or
            None if that is unknown.
    """

    name: str
    phase: str
    message: str
    stable: str | None
    candidate: str | None
    weight: int
    gates: tuple[GateStatus, ...] = field(repr=False)
    details: Mapping[str, Any] = field(repr=False, compare=False)
    overturned: str | None = field(default=None, repr=False)
    backtest: str | None = field(default=None, repr=False)
    routes: tuple[str, ...] = field(default=(), repr=False)
    base_url: str | None = field(default=None, repr=False)
    holds: tuple[Hold, ...] = field(default=(), repr=False)
    promotion_at: datetime | None = field(default=None, repr=False, compare=False)

    def _repr_html_(self) -> str:
        fields = {"phase": self.phase, "message": self.message, "stable": self.stable or "none"}
        if self.candidate:
            fields["candidate"] = f"{self.candidate} ({self.weight}% of the traffic)"
        if self.overturned:
            fields["overturned"] = self.overturned
        if self.backtest:
            fields["backtest"] = self.backtest
        if self.routes:
            fields["fastest route"] = ", or ".join(self.routes)
        rows = [(one.name, one.verdict, one.explanation) for one in self.gates if one.samples]
        gates = [format_table(("gate", "verdict", "evidence"), rows)] if rows else []
        waits = [(one.message, one.remedy) for one in self.holds if one.blocking]
        holds = [format_table(("hold", "remedy"), waits)] if waits else []
        return format_card(f"Deployment {self.name}", fields, *holds, *gates)


def build_status(target: "Target", snapshot: "Snapshot") -> RolloutStatus:
    """Convert the snapshot of a deployment."""
    from sluice_base.masking import hide_passwords

    from sluice.services.rollouts.python_advice import describe_holds
    from sluice.services.rollouts.routes import format_route
    from sluice.services.rollouts.view import build_view

    status, view = snapshot.status, build_view(target, snapshot)
    forecast = status.forecast if snapshot.is_live else None
    return RolloutStatus(
        name=snapshot.name,
        phase=snapshot.phase,
        message=describe_holds(snapshot) or render_stored(snapshot.name_models(snapshot.message)),
        stable=hide_passwords(status.stable.uri) if status.stable else None,
        candidate=hide_passwords(status.candidate.uri) if status.candidate else None,
        weight=status.traffic.desired_weight,
        gates=tuple(
            GateStatus(
                name=one["name"],
                verdict=one["verdict"],
                samples=one.get("samples", 0),
                explanation=render_stored(one["explanation"]),
                concern=one.get("concern"),
                remaining_reviews=one.get("review", {}).get("remaining", 0),
            )
            for one in view.get("gates", ())
        ),
        holds=tuple(
            Hold(
                kind=one.kind,
                message=one.message,
                remedy=one.remedy,
                blocking=one.blocking,
                needs_user=one.needs_user,
                key=one.key,
            )
            for one in status.holds
        ),
        promotion_at=forecast.promotion_at if forecast and not forecast.is_earliest else None,
        details=view | {"phase": snapshot.phase, "message": snapshot.message},
        base_url=snapshot.base_url or None,
        backtest=render_stored(status.backtest.message) if status.backtest else None,
        routes=tuple(render(format_route(one)) for one in view.get("routes", ())),
        overturned=render_stored(snapshot.describe_overturned()) or None,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """A finished attempt to roll out a model.

    Attributes:
        number: The number of the attempt, for `Rollout.explain`.
        model: The URI of the model.
        outcome: `Promoted`, `RolledBack`, `Superseded`, `Reverted`, `Undone` or `Withdrawn`.
            It is `Restored` if an undo has made the model stable again.
        cause: Why the attempt ended.
        peak_weight: The highest percentage of the traffic that the model received.
        ended_at: When the attempt ended.
    """

    number: int
    model: str
    outcome: str
    cause: str
    peak_weight: int = field(repr=False)
    ended_at: datetime = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Explanation:
    """Why an attempt went as it did. `str()` returns the text of `sluice rollout explain -v`.

    Attributes:
        name: The name of the deployment.
        attempt: The number of the attempt.
        outcome: An outcome such as `Promoted`, or the phase of an attempt that has not ended.
        summary: The outcome and its reason in one sentence.
        why: Where the candidate was worse, after labels have rolled it back or paused it.
        notes: Notes on missing parts of the record.
        decisions: The decisions, with the keys of `sluice rollout explain -o json`.
    """

    name: str
    attempt: int
    outcome: str
    summary: str
    notes: tuple[str, ...]
    decisions: tuple[Mapping[str, Any], ...]
    _texts: tuple[tuple[str, str], ...]
    why: "LossExplanation | None" = None

    @override
    def __repr__(self) -> str:
        return f"Explanation(name={self.name!r}, attempt={self.attempt}, summary={self.summary!r})"

    @override
    def __str__(self) -> str:
        why = (self.why.summary,) if self.why else ()
        return "\n\n".join((self.summary, *why, *self.notes, *map("\n".join, self._texts)))

    def _repr_html_(self) -> str:
        notes = (f"<p>{escape(note)}</p>" for note in self.notes)
        decisions = (
            f"<details><summary>{escape(title)}</summary><pre>{escape(text)}</pre></details>"
            for title, text in self._texts
        )
        title = f"Attempt {self.attempt} of {self.name}"
        return format_card(title, {self.outcome: self.summary}, *notes, *decisions)


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutPlan:
    """The steps and gates that a ModelDeployment would run.

    Attributes:
        name: The name of the deployment.
        strategy: The type of the strategy, such as `Canary`.
        judges_quality: Whether a promotion requires proof of prediction quality.
        notes: The hypotheses of each gate, and the probability of a false rollback.
        details: The complete plan, with the keys of `sluice rollout plan -o json`.
    """

    name: str
    strategy: str
    judges_quality: bool
    notes: tuple[str, ...] = field(repr=False)
    details: Mapping[str, Any] = field(repr=False)

    def _repr_html_(self) -> str:
        keys = ("step", "title", "weight", "mirror", "ends")
        steps = format_table(keys, ([one[key] for key in keys] for one in self.details["steps"]))
        fields = {"strategy": self.strategy, "quality": self.details["quality"]["message"]}
        notes = (f"<p>{escape(note)}</p>" for note in self.notes)
        return format_card(f"Plan of {self.name}", fields, steps, *notes)
