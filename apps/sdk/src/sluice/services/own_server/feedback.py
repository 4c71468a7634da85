"""The options and gates of `--objective feedback`, for a service that has no true labels."""

import re
from collections.abc import Collection
from dataclasses import replace
from datetime import timedelta
from math import isfinite
from typing import Any, Final

from sluice_base.text import Option, Text
from sluice_core.api.gate import Labels
from sluice_core.api.scalars import LONGEST, format_with_days
from sluice_core.api.server import ServerGoal
from sluice_core.errors import SpecError

from sluice.services.messages.notices import inform, warn
from sluice.services.own_server.options import Server
from sluice.services.policy.default_policy import QualityGate

EVENT: Final = "feedback"
DEFAULT_MATURITY: Final = timedelta(hours=1)
MAX_DURATION: Final = timedelta(days=14)
TIMEOUT_SECONDS: Final = 120
"""A generated response that is not streamed can take far longer than a prediction."""
_JOB: Final = re.compile(r"(?i)(event|job|task)_?id")
_OPTIONS: Final = frozenset(
    {"url", "request", "response", "request_id", "secret", "image", "objective", "rating_scale"}
    | {"version", "candidate", "candidate_version"}
)


def check_feedback_options(given: Server, passed: Collection[str]) -> set[str]:
    """Return the options that are not required for the objective.

    Raises:
        SpecError: An option does not apply to the objective.
    """
    if given.objective != ServerGoal.FEEDBACK:
        if "rating_scale" in passed:
            problem = Text("{--rating-scale} requires {--objective feedback}")
            raise SpecError(problem, hint="pass both or neither", code="MissingArgument")
        return set()
    for name in sorted({*passed} - (_OPTIONS - ({"request"} if "?" in given.url else set()))):
        raise _refuse(name, " with a query in the URL" * (name == "request"))
    return {"request"}


def choose_first_weight(given: Server) -> int:
    """Return the percentage of users on whom the candidate is judged.

    Sums vary far more between users than ratings. At 25%, a verdict takes about half as long as at
    10%, and only a fifth more users see the candidate until then.
    """
    return 10 if given.rating_scale else 25


def warn_about_jobs(response: Any) -> None:
    """Warn if callers seem to fetch each result with a second request, as from Gradio's queue."""
    if name := next(filter(_JOB.fullmatch, response if isinstance(response, dict) else ()), ""):
        warn(
            f"the response has `{name}`. Stable serves all other paths, so callers cannot fetch a"
            " candidate's result with it unless both versions share their jobs"
        )


def _refuse(name: str, detail: str = "") -> SpecError:
    option = Option(f"--{name.replace('_', '-')}")
    problem = Text("{} does not apply to {--objective feedback}", option) + detail
    return SpecError(problem, hint="omit it", code="ConflictingArguments")


def build_feedback_gate(given: Server, labels: Labels | None, *, has_labels: bool) -> QualityGate:
    """Return the gates on the events called `feedback`.

    Raises:
        SpecError: The rating scale is invalid, or an option is about labels.
    """
    if not has_labels or (labels and labels.default is not None):
        raise _refuse("label_default" if has_labels else "no_labels")
    maturity = labels.maturity if labels else DEFAULT_MATURITY
    kpi, scale = f"name: {EVENT}, maturity: {format_with_days(maturity)}", _parse_scale(given)
    inform(
        Text(
            "feedback: {}; it counts for {} after a user's first request ({--label-maturity})",
            "ratings from {} to {}".format(*scale)
            if scale
            else Text("clicks or revenue, summed per user (for ratings, pass {--rating-scale})"),
            format_with_days(maturity),
        )
    )
    gate = QualityGate(
        name="feedback",
        fields=f'metric: BusinessKPI, margin: "1.05",\n     perUser: Sum, kpi: {{{kpi}}}',
        comment="A candidate passes once its feedback per user is proven to be within about 5% of"
        " stable's, or higher. It is rolled back once that is proven to be lower.",
        max_duration=min(MAX_DURATION + maturity, LONGEST),
    )
    if not scale:
        return gate
    kpi += ', lowest: "{}", highest: "{}"'.format(*scale)
    unrated = QualityGate(
        name="unrated",
        fields='metric: BusinessKPI, margin: "1.1", onHarm: Pause,\n'
        f"     perUser: MeanOfAll, kpi: {{{kpi}}}",
        comment="A mean also rises if unhappy users stop rating. This gate counts an unrated"
        " request as the lowest rating, and pauses the rollout if the candidate does worse.",
    )
    return replace(
        gate,
        fields=f'metric: BusinessKPI, margin: "1.05",\n     perUser: Mean, kpi: {{{kpi}}}',
        comment=gate.comment.replace("feedback per user", "mean rating above `lowest`"),
        companions=(unrated,),
    )


def _parse_scale(given: Server) -> tuple[str, ...]:
    scale = given.rating_scale
    if not scale:
        return ()
    try:
        low, high = map(float, scale.split(",") if isinstance(scale, str) else scale)
    except (TypeError, ValueError):
        low = high = 0.0
    if not (isfinite(high - low) and max(low, 0) < high):
        raise SpecError(
            Text("{--rating-scale} is {!r}", scale),
            hint="pass the lowest and the highest rating, such as 1,5 or 0,1",
            code="InvalidValue",
        )
    return f"{low:g}", f"{high:g}"
