"""What an approver sees and decides. The CLI and the Python API share these values."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any

from sluice._display import format_card, format_table


@dataclass(frozen=True, slots=True, kw_only=True)
class Condition:
    """One condition for a release.

    Attributes:
        name: A stable identifier, such as `ValidatorApproval`.
        met: Whether the model meets it.
        message: The evidence, or what is missing.
    """

    name: str
    met: bool
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """One person's recorded decision about a model.

    Attributes:
        name: The name of the ModelApproval.
        decision: `Approve`, `Reject`, `Revoke` or `Override`.
        role: `Owner`, `Validator` or `Tester`. None for an override and its revocation.
        by: The person's user name.
        reason: The reason that the person gave.
        at: When the decision was stored.
        expires: When it ends, if the person set an expiry.
        digest: The digest of the model package.
        policy_digest: The digest of the rollout policy.
    """

    name: str
    decision: str
    role: str | None
    by: str
    reason: str
    at: datetime | None
    expires: datetime | None
    digest: str = field(repr=False)
    policy_digest: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutVerdict:
    """What one rollout attempt has shown about a model.

    Attributes:
        attempt: The number of the attempt, or 0 for a backtest outside of one.
        outcome: How it ended, such as `RolledBack`. Also `InProgress` for an attempt with proven
            harm, and `Overturned` if late labels contradict a promotion.
        is_harm: Whether a gate proved the model harmful.
        summary: The result in plain words.
        cause: The controller's reason, with its statistics.
        ended_at: When the attempt ended. None for `InProgress` and `Overturned`.
    """

    attempt: int
    outcome: str
    is_harm: bool
    summary: str
    cause: str = field(repr=False)
    ended_at: datetime | None = None

    @property
    def origin(self) -> str:
        """Where the result was found, such as `attempt 2`."""
        return f"attempt {self.attempt}" if self.attempt else "a backtest"


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelEvidence:
    """What is known about one model package. Every value was verified against its digest.

    Attributes:
        uri: The URI of the model.
        digest: The digest of the package. Empty if the deployment does not pin one.
        metrics: The metrics on the hold-out set.
        facts: Acceptance rules, checks, data, code, signature and stages, as text by title.
        problems: Why evidence is missing or was refused.
    """

    uri: str
    digest: str
    metrics: Mapping[str, float] = field(default_factory=dict)
    facts: Mapping[str, str] = field(default_factory=dict, repr=False)
    problems: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ApprovalRequest:
    """A model with its evidence and conditions. A decision is bound to exactly its two digests.

    Attributes:
        deployment: The name of the deployment.
        namespace: Its namespace.
        policy: The name of the GovernancePolicy. Empty for a preview step without a policy.
        risk_class: `Low`, `Medium` or `High`. Empty without a policy.
        owner: The owner in `spec.governance`.
        purpose: The purpose in `spec.governance`.
        model: The model to decide about.
        is_stable: Whether that model already serves as the stable model, with these settings.
        stable: The stable model for comparison, if it is another one.
        policy_digest: The digest of the rollout policy.
        rollout_policy: The steps, gates and settings that have this digest, as text by title.
        conditions: Every condition, as the operator has assessed it.
        verdicts: The results of the model's rollouts in this deployment, oldest first.
        override: The emergency override that waives the unmet conditions, if there is one.
        decisions: The earlier decisions about the model, oldest first.
        trainers: Who trained or imported the model. None if the operator has not looked that up.
        changes: How the settings differ from those of the stable model, as text by field.
        trade_offs: The findings of gates, if the decision is about accepting them.
        backtest: The result of the model's latest backtest, if it has one. Lists omit it.
        backtest_verdict: Its verdict, if it was against the current stable model.
    """

    deployment: str
    namespace: str
    policy: str
    risk_class: str
    owner: str = field(repr=False)
    purpose: str = field(repr=False)
    model: ModelEvidence
    is_stable: bool
    stable: ModelEvidence | None = field(repr=False)
    policy_digest: str = field(repr=False)
    rollout_policy: Mapping[str, str] = field(repr=False)
    conditions: tuple[Condition, ...] = field(repr=False)
    verdicts: tuple[RolloutVerdict, ...] = field(default=(), repr=False)
    override: Decision | None = field(repr=False)
    decisions: tuple[Decision, ...] = field(repr=False)
    trainers: tuple[str, ...] | None = field(default=None, repr=False)
    changes: Mapping[str, str] = field(default_factory=dict, repr=False)
    trade_offs: tuple[str, ...] = field(default=(), repr=False)
    backtest: str = field(default="", repr=False)
    backtest_verdict: str = field(default="", repr=False)

    @property
    def digest(self) -> str:
        """The digest of the model package."""
        return self.model.digest

    @property
    def unmet(self) -> tuple[Condition, ...]:
        """The conditions that are not met, including those that an override waives."""
        return tuple(one for one in self.conditions if not one.met)

    @property
    def harm(self) -> RolloutVerdict | None:
        """The latest proof that the model is harmful, unless it was promoted afterwards."""
        decisive = [one for one in self.verdicts if one.is_harm or one.outcome == "Promoted"]
        if decisive and decisive[-1].is_harm:
            return decisive[-1]
        if self.backtest_verdict != "Harm":
            return None
        summary = "It is worse than the stable model on past labels."
        return RolloutVerdict(
            attempt=0, outcome="Backtested", is_harm=True, summary=summary, cause=self.backtest
        )

    def summarize(self) -> dict[str, str]:
        """Return what the decision is about, as text by title."""
        override = self.override
        fields = {
            "model": self.model.uri + (" (stable)" if self.is_stable else ""),
            "trade-off": "; ".join(self.trade_offs),
            **{f"change to {path}": text for path, text in self.changes.items()},
            "trained by": self.format_trainers(),
            **{
                f"attempt {one.attempt}": "PROVEN HARMFUL. " * one.is_harm + one.summary
                for one in self.verdicts
            },
            "backtest": "PROVEN HARMFUL. " * (self.backtest_verdict == "Harm") + self.backtest,
            "digest": self.digest or "none",
            "policy digest": self.policy_digest,
            "governance": self.policy and f"policy {self.policy}, class {self.risk_class}",
            "owner": self.owner,
            "purpose": self.purpose,
            "override": f"by {override.by} until {format_time(override.expires)}"
            if override
            else "",
        }
        return {title: text for title, text in fields.items() if text}

    @property
    def is_change(self) -> bool:
        """Whether the decision is only about other settings for the stable model."""
        return bool(self.changes) and self.stable is None

    def name_subject(self, model: str) -> str:
        """Return what the decision is about, given a name for the model."""
        if self.trade_offs:
            return f"the trade-off of {model}"
        return f"the settings change of {model}" if self.is_change else model

    def format_trainers(self) -> str:
        """Name the trainers, or return "" if they were not looked up."""
        return "" if self.trainers is None else ", ".join(self.trainers) or "not recorded"

    def compare(self) -> list[tuple[str, ...]]:
        """Return the evidence of this model beside that of the stable one, with a header row."""
        models = [self.model, *filter(None, [self.stable])]
        metrics = dict.fromkeys(name for one in models for name in one.metrics)
        facts = dict.fromkeys(title for one in models for title in one.facts)
        return [
            ("evidence", self.model.uri, *(f"{one.uri} (stable)" for one in models[1:])),
            *(
                (name, *(_format_metric(one.metrics.get(name)) for one in models))
                for name in metrics
            ),
            *((title, *(one.facts.get(title, "-") for one in models)) for title in facts),
        ]

    def list_notes(self) -> Iterator[str]:
        """Yield what limits the evidence or the comparison."""
        yield from (f"{self.model.uri}: {problem}" for problem in self.model.problems)
        if any(one.name == "QualityGate" for one in self.unmet):
            yield "Add the quality gate first, because that change voids earlier approvals."
        if self.stable is None:
            return
        if not self.stable.metrics:
            yield f"No evaluation of the stable model {self.stable.uri} is available."
        elif self.model.metrics and self.model.facts[HOLDOUT] != self.stable.facts[HOLDOUT]:
            yield "The hold-out sets differ, so the metrics are not directly comparable."

    def list_decisions(self) -> list[tuple[str, ...]]:
        """Return the earlier decisions, with a header row."""
        return [
            ("time", "decision", "role", "by", "reason"),
            *(
                (format_time(one.at), self._qualify(one), one.role or "", one.by, one.reason)
                for one in self.decisions
            ),
        ]

    def _qualify(self, one: Decision) -> str:
        is_void = one.policy_digest != self.policy_digest and one.decision in {
            "Approve",
            "Override",
        }
        other = " (not for this trade-off)" if self.trade_offs else " (another rollout policy)"
        other = " (for other settings)" if self.is_change else other
        return one.decision + (other if is_void else "")

    def to_dict(self) -> dict[str, Any]:
        """Return the values as `sluice approvals -o json` prints them."""
        return dict(_to_json(asdict(self)))

    def _repr_html_(self) -> str:
        conditions = [(c.name, "yes" if c.met else "no", c.message) for c in self.conditions]
        tables = (
            self.compare(),
            [("note",), *((note,) for note in self.list_notes())],
            [("rollout policy", ""), *self.rollout_policy.items()],
            [("condition", "met", "details"), *conditions],
            self.list_decisions(),
        )
        shown = (format_table(head, rows) for head, *rows in tables if rows)
        return format_card(f"Approval request for {self.deployment}", self.summarize(), *shown)


@dataclass(frozen=True, slots=True, kw_only=True)
class DecisionResult:
    """A decision that was stored, and its effect.

    Attributes:
        decision: The decision.
        counted: Whether the status showed the decision within a few seconds. An approval does not
            count if its role has enough, or if the person already counts in another role. None if
            local mode is not running, or if there is no policy.
        unmet: The conditions that are still unmet. Empty if `counted` is None.
    """

    decision: Decision
    counted: bool | None
    unmet: tuple[Condition, ...]

    def to_dict(self) -> dict[str, Any]:
        """Return the values as `sluice approve -o json` prints them."""
        return dict(_to_json(asdict(self)))


HOLDOUT = "hold-out set"
_VERBATIM = frozenset({"metrics", "facts", "rollout_policy", "changes"})
"""Mappings whose keys are data."""


def format_time(moment: datetime | None) -> str:
    """Format a time in UTC, as the API server stores it."""
    return moment.strftime("%Y-%m-%d %H:%M %Z") if moment else ""


def _format_metric(value: float | None) -> str:
    return "-" if value is None else f"{value:.4g}"


def _to_json(value: Any) -> Any:
    """Convert to JSON values with camelCase keys."""
    if isinstance(value, dict):
        return {
            _to_camel(key): child if key in _VERBATIM else _to_json(child)
            for key, child in value.items()
        }
    if isinstance(value, tuple):
        return [_to_json(child) for child in value]
    return value.isoformat() if isinstance(value, datetime) else value


def _to_camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(map(str.title, rest))
