"""The result of `sluice.compare`, and its display in terminals, notebooks and HTML files."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from html import escape
from os import PathLike
from pathlib import Path
from typing import Any, Final

from sluice_core.api.v1alpha1 import Metric
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.compare.result import Comparison, GateResult
from sluice_judge.explain.result import Explanation, Finding, flatten_explanation
from sluice_ui.charts import Chart, Line, Rule, Scale
from sluice_ui.environment import load_environment
from sluice_ui.formats import capitalize
from typing_extensions import override

Metrics = Mapping[str, Mapping[str, float]]
_TONES: Final = {"Safe": "good", "Harm": "bad", "TradeOff": "warn", "Inconclusive": "unknown"}
_IN_POINTS: Final = frozenset({Metric.ACCURACY})


@dataclass(frozen=True, kw_only=True)
class ComparisonResult(Comparison):
    """The verdict on a candidate. A notebook shows it with plots."""

    metrics: dict[str, dict[str, float]]
    """Each metric's value for `stable` and for `candidate`, as scikit-learn computes it."""
    notes: tuple[str, ...]
    """Assumptions about the input, and the rows that were left out."""
    why: Explanation | None = None
    """Where the candidate is worse. A Safe verdict has this only with `explain`."""

    @property
    def explanation(self) -> tuple[Finding, ...]:
        """The segments in which the candidate is worse, worst first."""
        return self.why.findings if self.why else ()

    @override
    def to_dict(self) -> dict[str, Any]:
        return super().to_dict() | flatten_explanation(self.why)

    def to_html(self, path: str | PathLike[str] | None = None) -> str:
        """Return a self-contained report, and write it to a file if a path is given."""
        page = render_report(self, self.metrics, self.notes, self.why)
        if path is not None:
            Path(path).write_text(page, encoding="utf-8")
        return page

    def __bool__(self) -> bool:
        """Return whether the verdict is Safe, so that `assert sluice.compare(...)` can fail."""
        return self.verdict == "Safe"

    @override
    def __repr__(self) -> str:
        why = (self.why.summary,) if self.why else ()
        return "\n".join((f"{self.verdict}: {self.message}.", *why, *self.notes))

    def _repr_html_(self) -> str:
        """Use a frame, because the report's stylesheet would restyle the notebook."""
        style = f"width: 100%; height: {_estimate_height(self)}px; border: 0"
        return (
            f'<iframe title="Comparison" sandbox style="{style}"'
            f' srcdoc="{escape(self.to_html())}"></iframe>'
        )


def tabulate_metrics(metrics: Metrics) -> list[tuple[str, ...]]:
    """Return a header, and a row for each metric."""
    rows = ((name, *map(_format_value, one.values())) for name, one in metrics.items())
    return [("metric", "stable", "candidate"), *rows]


def tabulate_gates(result: Comparison) -> list[tuple[str, ...]]:
    """Return a header, and a row for each gate."""
    return [
        ("gate", "metric", "loss", "interval", "margin", "result"),
        *map(_list_cells, result.gates),
    ]


def list_remarks(result: Comparison) -> list[str]:
    """Return sentences on what was compared."""
    positive = "" if result.positive is None else f", and the positive class is {result.positive!r}"
    rows = "" if result.labels == result.rows else f" of {result.rows:,}"
    remarks = [
        f"The objective is {result.objective}{positive}. A negative loss is a gain.",
        f"Labelled rows: {result.labels:,}{rows}."
        + f" {capitalize(result.coverage)}." * bool(result.coverage),
    ]
    harmed = [
        one.name for gate in result.gates for one in gate.segments if one.verdict is Verdict.HARM
    ]
    if names := dict.fromkeys(harmed):
        remarks.append(
            f"Harm is proven in {format_count(len(names), 'segment')}: {', '.join(names)}."
        )
    return remarks


def render_report(
    result: Comparison, metrics: Metrics, notes: Sequence[str], why: Explanation | None
) -> str:
    """Return the report as one HTML file."""
    return (
        load_environment("sluice")
        .get_template("compare/report.html")
        .render(
            result=result,
            why=why,
            tones=_TONES,
            remarks=[*list_remarks(result), *notes],
            metrics=tabulate_metrics(metrics)[1:],
            gates=[(one, _list_cells(one), _fit_scale(one)) for one in result.gates],
            by_day=_plot_days(result) if len(result.days) > 1 else None,
            format_value=_format_value,
        )
    )


def _estimate_height(result: Comparison) -> int:
    """Return about how many pixels the report needs."""
    segments = len(result.gates[0].segments)
    return (
        740
        + 420 * bool(getattr(result, "explanation", ()))
        + 90 * len(result.gates)
        + 360 * (len(result.days) > 1)
        + 40 * (segments and segments + 4)
    )


def _list_cells(gate: GateResult) -> tuple[str, ...]:
    low, high = (_format_loss(gate, one) for one in (gate.low, gate.high))
    if gate.low is None or gate.high is None:
        interval = (
            f"above {low}"
            if gate.low is not None
            else "-"
            if gate.high is None
            else f"below {high}"
        )
    else:
        interval = f"{low.removesuffix(' pt')} to {high}"
    is_quiet = gate.verdict == Verdict.INCONCLUSIVE and not gate.objects
    finding = "no harm found" if is_quiet else gate.concern or gate.verdict
    return (
        gate.name,
        gate.metric,
        _format_loss(gate, gate.loss),
        interval,
        _format_loss(gate, gate.margin).lstrip("+"),
        finding,
    )


def _format_loss(gate: GateResult, loss: float | None) -> str:
    if loss is None:
        return "-"
    if gate.metric in _IN_POINTS:
        return f"{100 * loss:+z.1f} pt"
    return format(loss, "+z.3f" if gate.metric == Metric.RANKING else "+z.1%")


def _format_value(value: float | None) -> str:
    text = "-" if value is None else f"{value:.4g}"
    return f"{value:,.0f}" if "e+0" in text else text


def _fit_scale(gate: GateResult) -> Scale:
    return Scale.fit(
        (-gate.margin, 1.5 * gate.margin, gate.loss, gate.low, gate.high), padding=0.06
    )


def _plot_days(result: Comparison) -> Chart:
    gate = result.gates[0]
    points = [
        (datetime.fromisoformat(one.day).replace(tzinfo=UTC).timestamp(), one.loss)
        for one in result.days
    ]
    return Chart(
        title=f"Loss in {gate.metric}. Above zero, the candidate is worse",
        lines=[Line(label="Loss", points=points, has_dots=True)],
        levels=[
            Rule(label="No difference", at=0.0),
            Rule(label="Margin", at=gate.margin, colour="bad"),
        ],
        format_y=partial(_format_loss, gate),
        x_label="First day of each period (UTC)",
    )
