"""Renders the evaluation as a self-contained HTML report and a Markdown verdict."""

import re
from collections.abc import Mapping, Sequence

from sluice_ui.charts import Intervals
from sluice_ui.environment import load_environment
from sluice_ui.formats import capitalize

from sluice_components.evaluate.plots import chart_history, chart_slice, list_charts
from sluice_components.evaluate.slices import LEAST_ROWS
from sluice_components.evaluation_report import (
    ChampionResult,
    Comparison,
    Evaluation,
    FeatureSelection,
    RuleResult,
    Search,
    Slice,
    format_margin,
    format_metric,
    tabulate_metrics,
)
from sluice_components.markdown import escape_markdown, format_table

Table = tuple[Sequence[str], Sequence[Sequence[str]]]
"""A header and its rows."""


def html_report(found: Evaluation, title: str) -> str:
    """Render the verdict, rules, metrics, plots, slices and protected groups as HTML."""
    template = load_environment("sluice_components").get_template("evaluate/report.html")
    slices = {"Slices": found.slices, "Protected groups": found.protected}
    return template.render(
        title=title,
        found=found,
        facts=_facts(found),
        warnings=_warnings(found),
        champion=_champion_table(found.champion),
        champion_state=_name_champion_state(found.champion),
        metrics=tabulate_metrics(found),
        details=_class_table(found) if found.classes else _interval_table(found),
        charts=list_charts(found),
        history=chart_history(found.history) if found.history and found.history.origins else None,
        slices={
            heading: [_slice(part, found.metrics) for part in parts]
            for heading, parts in slices.items()
        },
        least_rows=LEAST_ROWS,
        selection=_selection_table(found.selection) if found.selection else None,
        search=_search_table(found.search) if found.search else None,
        format_sentence=_sentence,
        format_rule_value=_value,
    )


def markdown_verdict(found: Evaluation) -> str:
    """Render the verdict, rules, champion, checks and metrics for the Kubeflow UI."""
    warnings = [part for line in _warnings(found) for part in (escape_markdown(line), "")]
    lines = [f"**{escape_markdown(verdict(found))}**", "", *warnings, _facts(found), ""]
    lines += [part for note in found.notes for part in (escape_markdown(note), "")]
    if found.acceptance:
        rows = [
            (o.rule, _value(o), "yes" if o.passed else "no", o.reason) for o in found.acceptance
        ]
        lines.append(format_table(("rule", "value", "met", "reason"), rows))
    else:
        lines.append("The project has no acceptance rules.")
    lines += ["", _sentence(f"champion: {escape_markdown(found.champion.describe())}"), ""]
    past = found.history.describe() if found.history else ()
    lines += [part for line in past for part in (escape_markdown(line), "")]
    lines += [format_table(*tabulate_metrics(found)), ""]
    return "\n".join(lines)


def verdict(found: Evaluation) -> str:
    """Return the outcome as one sentence."""
    if found.accepted:
        return "Accepted: every rule is met"
    return "Not accepted: " + "; ".join(found.refusals)


def _warnings(found: Evaluation) -> list[str]:
    return [f"Warning: {warning}." for warning in found.warnings]


def _facts(found: Evaluation) -> str:
    task = f"{len(found.classes)} classes" if found.classes else "regression"
    return (
        f"{found.rows:,} rows held out, {task}, "
        f"hold-out {found.holdout_digest[:19]}…, trained on {found.training_digest[:19]}…"
    )


def _name_champion_state(standing: Comparison) -> str:
    """Return the word for the badge, or "" if the model passes without a comparison."""
    if standing.standing is ChampionResult.INCONCLUSIVE:
        return "inconclusive"
    if not standing.passed:
        return "failed"
    return "passed" if standing.standing is ChampionResult.NOT_WORSE else ""


def _champion_table(standing: Comparison) -> Table | None:
    if standing.low is None or standing.high is None:
        return None
    return ("comparison", standing.metric), (
        ("new", format_metric(standing.value)),
        ("champion", f"{format_metric(standing.champion_value)} ({standing.champion[:19]}…)"),
        ("gain", f"{standing.difference:+.4f} in [{standing.low:+.4f}, {standing.high:+.4f}]"),
        ("method", standing.method),
    )


def _class_table(found: Evaluation) -> Table:
    rows = [
        (
            one.name,
            f"{one.rows:,}",
            # precision and recall are meaningless for a class without rows
            *(format_metric(share if one.rows else None) for share in (one.precision, one.recall)),
        )
        for one in found.per_class
    ]
    return ("class", "rows", "precision", "recall"), rows


def _selection_table(selection: FeatureSelection) -> Table:
    rows = [
        (one.column, "kept" if one.kept else "dropped", one.reason) for one in selection.columns
    ]
    return ("feature", "result", "reason"), rows


def _search_table(search: Search) -> Table:
    rows = [
        (
            f"{rank}. {one.estimator.rpartition('.')[2]}",
            ", ".join(f"{name}={value!r}" for name, value in one.parameters.items()),
            format_metric(one.value),
            f"{one.folds} of {search.folds}",
            f"{one.seconds:.1f}",
            one.error,
        )
        for rank, one in enumerate(search.trials, 1)
    ]
    header = ("trial", "parameters", search.metric.replace("_", " "), "folds", "seconds", "error")
    return header, rows


def _interval_table(found: Evaluation) -> Table | None:
    if found.interval is None:
        return None
    facts = [
        ("target coverage", f"{found.interval.coverage:.1%}"),
        ("coverage on the hold-out", f"{found.metrics['interval_coverage']:.1%}"),
        ("bounds", f"the prediction ± {format_margin(found.interval)}"),
        ("method", f"split conformal, on {found.interval.rows:,} training rows"),
    ]
    if found.widened:
        facts.append(("served bounds, widened to fit", f"± {format_margin(found.widened)}"))
    return ("prediction interval", "value"), facts


def _slice(part: Slice, overall: Mapping[str, float]) -> tuple[Intervals, Table]:
    score = part.groups[0].score.name
    names = sorted({name for group in part.groups for name in group.metrics})
    header = ("value", "rows", *(name.replace("_", " ") for name in (score, *names)))
    rows = [
        (
            group.value,
            f"{group.rows:,}",
            format_metric(group.score.value),
            *(format_metric(group.metrics.get(name)) for name in names),
        )
        for group in part.groups
    ]
    gap = ("largest gap", "", *(format_metric(part.gaps.get(name)) for name in (score, *names)))
    return chart_slice(part, overall[score]), (header, [*rows, gap])


def _sentence(text: str) -> str:
    """Add a full stop, and capitalize unless the text starts with a name like `roc_auc`."""
    is_name = re.match(r"[a-z]*[_0-9]", text)
    return f"{text if is_name else capitalize(text)}."


def _value(outcome: RuleResult) -> str:
    return "not measurable" if outcome.value is None else format_metric(outcome.value)
