"""Recommends the fastest sound routes to a quality verdict, for plans and waiting rollouts."""

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from sluice_base.text import Command, Text
from sluice_core.api.holds import DRAFT_STEPS, HoldKind
from sluice_core.api.metric import PAIRED_ONLY, VS_ANCHOR
from sluice_core.api.server import get_model_uri
from sluice_core.api.status import BacktestStatus, GateStatus
from sluice_core.text import format_count
from sluice_kube.resources import Object, name_of

from sluice.services.installation.target import Target
from sluice.services.messages.durations import format_seconds
from sluice.services.rollouts.countdown import Countdown
from sluice.services.rollouts.gate_line import needs_labels

BATCH, WAIT = "Batch", "Wait"
_OBSTACLES: Final = frozenset({"LivePairs", "DominantUser", "LabelMismatch"})
_SOON_SECONDS: Final = 6 * 3600
"""A shorter wait is not worth the work of any other route."""


class Route(NamedTuple):
    """One way to a verdict, as an instruction and the words of its command."""

    kind: str
    text: str
    words: Sequence[str] = ()
    is_started: bool = False
    """Whether a user has begun this route, and has to finish it."""

    @property
    def is_shortcut(self) -> bool:
        """Whether this is an optional way to get a verdict sooner."""
        return self.kind not in {BATCH, WAIT} and not self.is_started

    def to_dict(self, target: Target) -> dict[str, Any]:
        """Return the form that `-o json` prints."""
        command = target.format_command(*self.words) if self.words else None
        return {"route": self.kind, "message": self.text, "command": command}


def format_route(route: Object) -> Text:
    """Return the instruction and the command of a route in its JSON form."""
    if not route["command"]:
        return Text("{}", route["message"])
    return Text("{}: {}", route["message"], Command(shlex.split(route["command"])[1:]))


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelNeed:
    """What the Paired gates of a deployment lack, and what could supply it."""

    name: str
    labels: int
    """The fewest labels for a verdict."""
    seconds: float
    """How long they take to arrive. Infinite if that is unknown."""
    has_own_steps: bool
    has_backtest_step: bool
    backtest: BacktestStatus | None
    """The status of this candidate's backtest, if it has had one."""
    recorded: int
    """Recorded rows with a label."""
    has_inputs: bool
    """Whether inputs are recorded, so that reviewers can see them."""
    review: str
    """How many rows of which kind a review needs, or "" if it saves no labels."""
    reviewed: int = 0
    """How many rows have been reviewed so far."""
    has_package: bool = True
    """False for a user's own server, which no backtest or batch job can run."""


def choose_routes(need: LabelNeed) -> list[Route]:
    """Return the routes, fastest first."""
    if need.seconds <= _SOON_SECONDS:
        left = format_seconds(max(need.seconds, 1))
        return [Route(WAIT, f"wait, because enough labels arrive in about {left}")]
    review = _build_review_route(need.name, need.review, need.reviewed, has_inputs=need.has_inputs)
    routes = [*_list_backtests(need), *([review] if need.review else [])]
    return routes[::-1] if need.backtest else routes


def _build_review_route(name: str, rows: str, reviewed: int, *, has_inputs: bool) -> Route:
    # An export does not overwrite the file of an earlier round.
    file = f"review-after-{reviewed}.csv" if reviewed else "review.csv"
    words = ("label", name) if has_inputs else ("export", name, file)
    return Route("Review", f"label {rows} in the review queue", ("review", *words))


def count_unfinished_reviews(gates: Iterable[GateStatus]) -> int:
    """Return how many labels a started review still needs. They do not arrive by waiting."""
    reviews = [one.review for one in gates if one.review]
    is_started = any(one.basis == "Reviews" and one.labels for one in reviews)
    return max(one.remaining for one in reviews) if is_started else 0


def _list_backtests(need: LabelNeed) -> Iterator[Route]:
    past, words = need.backtest, ("rollout", "backtest", need.name)
    if not need.has_package:
        return
    if past and past.verdict != "Inconclusive":
        return
    edit = "add the step `backtest: {}` before the mirror" if need.has_own_steps else DRAFT_STEPS
    first = "" if need.has_backtest_step else f"{edit}, and "
    is_tried = past and (past.source or "recorded").startswith("recorded")
    if need.recorded >= need.labels and not is_tried:
        text = f"{first}backtest on the {need.recorded:,} recorded rows that have a label"
        yield Route("RecordedBacktest", text, (*words, "--recorded"))
    else:
        rows = "more labelled rows" if past and past.labels else "labelled rows"
        text = f"{first}backtest on {rows} that neither model has learned from"
        yield Route("Backtest", text, (*words, "TABLE"))


def build_batch_route(name: str, uri: str) -> Route:
    """Return the route for a deployment whose gates wait for requests."""
    model = re.match("models:/([^/@]+)", uri)
    words = ("rollout", "init", model[1] if model else name, "--batch", "-f", f"{name}-batch.yaml")
    return Route(
        BATCH, "if this model only scores batches, write a batch policy and apply it", words
    )


def list_routes(body: Object, countdown: Countdown) -> list[Route]:
    """Return the routes for a rollout that waits for its gates."""
    wait, status, spec = countdown.wait, countdown.wait.status, body["spec"]
    is_analysing = wait.lead.kind in {HoldKind.ANALYSIS, HoldKind.SUSPICION}
    if not (is_analysing or wait.lead.kind == HoldKind.NO_METRICS):
        return []
    codes = {one.wait.code for one in status.gates if one.wait}
    has_package = "uri" in spec["model"]
    if "NoRequests" in codes and has_package:
        route = build_batch_route(name_of(body), get_model_uri(spec["model"]))
        restart = "" if status.traffic.mirror_percent else ", then abort and retry the rollout"
        return [route._replace(text=route.text + restart)]
    has_inputs = spec.get("recording") is not None
    left = count_unfinished_reviews(status.gates)
    reviewed = max((one.review.labels for one in status.gates if one.review), default=0)
    if left and is_analysing and not codes & _OBSTACLES:
        rows = f"about {format_count(left, 'more row')}"
        route = _build_review_route(name_of(body), rows, reviewed, has_inputs=has_inputs)
        return [route._replace(is_started=True)]
    gates = [
        one for one in status.gates if one.wait and needs_labels(one) and one.verdict != "Safe"
    ]
    is_shadow = status.traffic.mirror_percent and all(_is_paired(one, spec) for one in gates)
    if codes & {*_OBSTACLES, "NoRequests"} or not (gates and is_shadow and is_analysing):
        return []
    need = LabelNeed(
        name=name_of(body),
        labels=max(one.wait.min_samples for one in gates if one.wait),
        seconds=countdown.until_step_end,
        has_own_steps=bool(spec["strategy"].get("steps")),
        has_backtest_step=any("backtest" in one for one in spec["strategy"].get("steps", ())),
        backtest=status.backtest,
        recorded=status.recorded_labels or 0,
        has_inputs=has_inputs,
        review=_describe_review(gates),
        reviewed=reviewed,
        has_package=has_package,
    )
    return choose_routes(need)


def _is_paired(gate: GateStatus, spec: Object) -> bool:
    paired = (own["name"] for own in spec.get("gates", ()) if own.get("comparison") == "Paired")
    name = gate.name.removesuffix(VS_ANCHOR)
    return bool(gate.review) or gate.metric in PAIRED_ONLY or name in paired


def _describe_review(gates: Sequence[GateStatus]) -> str:
    review = next((one.review for one in gates if one.review and one.review.remaining), None)
    noun = review and {"Disagreements": "disagreement", "Flagged": "flagged row"}.get(review.rows)
    return f"about {format_count(review.remaining, noun)}" if review and noun else ""
