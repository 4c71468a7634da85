"""Generates the model card from recorded data, so that no field is empty or outdated.

User input is escaped with `escape_markdown`, `format_code` or `format_table`.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from sluice_package.compiled import Compilation
from sluice_package.history import History

from sluice_components.evaluation_report import (
    Evaluation,
    Slice,
    format_margin,
    format_metric,
    format_value,
    tabulate_metrics,
)
from sluice_components.markdown import escape_markdown, format_code
from sluice_components.markdown import format_table as _table
from sluice_components.project.config import Project
from sluice_components.project.metrics import ServingMetric
from sluice_components.project.split import GroupedSplit, RandomSplit, TemporalSplit
from sluice_components.quarantine import format_reasons
from sluice_components.reviewed_rows import REPORT_KEY, ReviewReport
from sluice_components.row_sample import REFIT_SAMPLE_KEY, count_training_rows, read_sample
from sluice_components.row_use import describe_row_use


def build_card(
    project: Project,
    found: Evaluation,
    lineage: Mapping[str, Any],
    warnings: Sequence[str],
    compilation: Compilation | None = None,
) -> str:
    """Return the model card as Markdown. The result is deterministic."""
    sections = (
        ("Model", _model(project, found, compilation)),
        ("Intended use", _use(project)),
        ("Inputs", _inputs(project) + _dropped(found)),
        ("Training data", _training(project, lineage["data"])),
        ("Evaluation", _evaluation(project, found)),
        *([("Past periods", _history(found.history))] if found.history else []),
        ("Groups", _groups(found)),
        ("Limitations", _limits(project, found, warnings)),
        ("Lineage", _origin(lineage)),
    )
    body = "\n\n".join(f"## {title}\n\n{text}" for title, text in sections)
    return f"# {project.registered_name}\n\n{body}\n"


def _model(project: Project, found: Evaluation, compilation: Compilation | None) -> str:
    parameters = project.estimator.parameters
    stated = ", ".join(format_code(f"{name}={value!r}") for name, value in parameters.items())
    classes = ", ".join(map(escape_markdown, found.classes))
    answer = f"one of {classes}" if classes else "a number"
    return _bullets(
        f"Estimator: `{project.estimator.name}`, {stated or 'default parameters'}",
        f"Predicts: {format_code(project.target.name)}, {answer}",
        *_interval(found),
        *map(escape_markdown, found.notes),
        f"Seed: {project.seed}",
        *([] if compilation is None else [escape_markdown(compilation.describe())]),
    )


def _history(history: History) -> str:
    lines = _bullets(*map(escape_markdown, history.describe()))
    if not history.proof.favours_change:
        return lines
    return (
        f"{lines}\n\nA rollout can promote this model as a refit of its recipe, without a proof of"
        " its own. The rollout's record shows which proof it had."
    )


def _interval(found: Evaluation) -> Iterator[str]:
    if found.widened is not None:
        yield (
            f"Prediction interval: ± {format_margin(found.widened)}, widened to cover "
            f"{found.widened.coverage:.1%} of the hold-out, because the one from training rows "
            f"covered only {found.metrics['interval_coverage']:.1%}"
        )
    elif found.interval is not None:
        yield (
            f"Prediction interval: ± {format_margin(found.interval)}, calibrated to cover "
            f"{found.interval.coverage:.1%} of true values (split conformal, on "
            f"{found.interval.rows:,} training rows); on the hold-out it covers "
            f"{found.metrics['interval_coverage']:.1%}"
        )


def _use(project: Project) -> str:
    limit = project.target.above
    column = format_code(project.target.column)
    meaning = (
        f"the value of {column}" if limit is None else f"whether {column} is above {limit:.15g}"
    )
    entity = ", ".join(map(format_code, project.entity)) or "one row of the source"
    return (
        f"Predicts {meaning} for {entity}, from the inputs below. The serving runtime rejects "
        "inputs that violate the contract. Other uses were not evaluated."
    )


def _inputs(project: Project) -> str:
    columns = {column.name: column for column in project.columns}
    words = {"numeric": "number", "categorical": "category", "dates": "date", "text": "text"}
    used = {name: words[use] for use, names in project.features.by_use.items() for name in names}
    rows = []
    for name in project.features.names:
        column = columns[name]
        rows.append(
            (name, column.type, used[name], "yes" if column.nullable else "no", _range(column))
        )
    table = _table(("column", "type", "used as", "may be missing", "values"), rows)
    if own := project.estimator.function:
        return (
            f"{table}\n\n{format_code(own.function)} does all preprocessing. Its source is in the"
            f" package's lineage, and has the digest `{own.digest}`."
        )
    function = project.features.function
    if function is None:
        return table
    name = format_code(function.name)
    return (
        f"{table}\n\n{name} derives additional columns from them. Its source is in the package's "
        "`code/` folder."
    )


def _dropped(found: Evaluation) -> str:
    if found.selection is None or not found.selection.dropped:
        return ""
    names = ", ".join(map(format_code, found.selection.dropped))
    return f"\n\nDropped as uninformative: {names}."


def _range(column: Any) -> str:
    if column.categories is not None:
        return ", ".join(column.categories)
    if column.minimum is None and column.maximum is None:
        return "any"
    low = "" if column.minimum is None else f"{column.minimum:.15g}"
    high = "" if column.maximum is None else f"{column.maximum:.15g}"
    return f"{low} … {high}"


def _training(project: Project, data: Mapping[str, Any]) -> str:
    sources = [source.title for source in project.sources]
    window = project.window
    rows = "all valid rows" if "source_rows" in data else "all rows of the source"
    if window is not None:
        span = f"from {window.start or 'the first'} to {window.end or 'the last'}"
        rows = f"{format_code(project.time)} {span}"
    return _bullets(
        f"Sources: {', '.join(map(format_code, sources))}",
        *(
            f"Version of {format_code(title)}: {format_code(version)}"
            for title, version in data.get("versions", {}).items()
        ),
        *_views(project),
        *_source_rows(project, data),
        *_data_rules(project),
        f"Window: {rows}",
        *_fitted_rows(data),
        *_reserve(project),
    )


def _reserve(project: Project) -> Iterator[str]:
    if project.reserve:
        yield f"Excluded from every fit and metric: {escape_markdown(project.describe_reserve())}"


def _fitted_rows(data: Mapping[str, Any]) -> Iterator[str]:
    rows = f"{data['training_rows']:,}, content digest `{data['training']}`"
    if "refit" not in data:
        yield f"Rows: {rows}"
        return
    yield f"Rows of the evaluated fit: {rows}"
    yield f"Rows of the packaged fit: {data['refit_rows']:,}, content digest `{data['refit']}`"
    if (sample := read_sample(data, REFIT_SAMPLE_KEY)) and sample.is_partial:
        yield f"The packaged model was fitted on {sample.describe('labelled rows')}"


def _views(project: Project) -> Iterator[str]:
    for view, spec in zip(project.views, project.view_specs, strict=True):
        clock = spec.known_at if spec.until else view.known_at or view.time
        known = f"as known by {format_code(clock)}" if clock else "regardless of time"
        yield (
            f"Feature view {format_code(view.name)}: {', '.join(map(format_code, view.names))} "
            f"from {format_code(view.source.title)}, {known}; digest `{spec.digest}`"
        )


def _data_rules(project: Project) -> Iterator[str]:
    if project.quality is not None:
        rules = ", ".join(map(format_code, project.quality.texts))
        yield f"Data quality rules: {rules}"
    personal = [format_code(column.name) for column in project.columns if column.personal]
    if personal:
        yield f"Personal columns, whose values are not shown: {', '.join(personal)}"


def _source_rows(project: Project, data: Mapping[str, Any]) -> Iterator[str]:
    for step in project.steps:
        yield f"Step after `{step.after}`: {format_code(step.function)}, `{step.digest}`"
    if "source_rows" not in data:
        return
    lost, reasons = data["quarantined_rows"], format_reasons(data["quarantined"], {})
    valid = data["source_rows"] - data.get("filtered_rows", 0) - lost
    kept = f"{valid:,} of {data['source_rows']:,} rows of the source kept"
    yield kept + (f"; {lost:,} quarantined: {escape_markdown(reasons)}" if lost else "")
    reviewed = ReviewReport.model_validate(data.get(REPORT_KEY, {}))
    sides = {"train": count_training_rows(data), "holdout": data["holdout_rows"]}
    yield escape_markdown(describe_row_use(project, kept=valid, **sides))
    if REPORT_KEY in data:
        yield escape_markdown(reviewed.describe())


def _evaluation(project: Project, found: Evaluation) -> str:
    split = project.split
    how = "sampled at random, stratified by class" if found.classes else "sampled at random"
    if isinstance(split, RandomSplit):
        how = "sampled at random"
    elif isinstance(split, TemporalSplit):
        how = f"the latest by {format_code(project.time)}"
    elif isinstance(split, GroupedSplit):
        owner = ", ".join(map(format_code, split.by))
        how = f"whole groups sampled at random by {owner}"
    metrics = _table(*tabulate_metrics(found))
    rules = [
        f"`{o.rule}`: {'met' if o.passed else f'not met, {o.reason}'}" for o in found.acceptance
    ]
    rules += [
        f"`{rule.metric} <= {rule.maximum:g}`: measured by the serving test, see the MLflow run"
        for rule in project.acceptance
        if isinstance(rule.metric, ServingMetric)
    ]
    verdict = "accepted" if found.accepted else "not accepted"
    return "\n\n".join(
        (
            f"Hold-out: {found.rows:,} rows, {how}, content digest `{found.holdout_digest}`.",
            metrics,
            _bullets(*(rules or ["The project has no acceptance rules."])),
            f"Champion: {escape_markdown(found.champion.describe())}.",
            f"Verdict: **{verdict}**.",
        )
    )


def _groups(found: Evaluation) -> str:
    if not found.protected:
        return "The project has no `protected` columns, so no group was evaluated separately."
    return "\n\n".join(_group_table(part) for part in found.protected)


def _group_table(part: Slice) -> str:
    rows = [
        (group.value, f"{group.rows:,}", format_metric(group.score.value)) for group in part.groups
    ]
    gaps = ", ".join(f"{name} {format_metric(value)}" for name, value in part.gaps.items())
    groups = _table((part.column, "rows", part.groups[0].score.name.replace("_", " ")), rows)
    return f"{groups}\n\nLargest differences between groups: {gaps or 'too few rows to compare'}."


def _weakness(found: Evaluation) -> str:
    if not found.classes:
        error = format_value(found.metrics["mean_absolute_error"])
        return f"Predictions are off by {error} on average."
    held_out = [one for one in found.per_class if one.rows]
    weakest = min(held_out, key=lambda one: one.recall)
    return f"Weakest class: {escape_markdown(weakest.name)}, with a recall of {weakest.recall:.0%}."


def _limits(project: Project, found: Evaluation, warnings: Sequence[str]) -> str:
    unseen = {
        "ignore": "A category that was not seen in training is treated as unknown.",
        "refuse": "A category that was not seen in training is an error.",
    }[project.features.unseen]
    return _bullets(
        _weakness(found),
        unseen,
        "These metrics describe only the hold-out, and do not account for later drift.",
        *map(escape_markdown, found.warnings),
        *(f"scikit-learn warned: {escape_markdown(warning)}" for warning in warnings),
    )


def _origin(lineage: Mapping[str, Any]) -> str:
    code, environment = lineage["code"], lineage["environment"]
    libraries = ", ".join(environment["requirements"])
    return _bullets(
        f"Raw data: `{lineage['data']['raw']}`",
        f"Code: `{code['digest']}`, project at commit {code['commit'] or '(not under git)'}",
        f"Parameters: `{lineage['parameters']['digest']}`",
        f"Environment: Python {environment['python']}, {libraries}",
        f"Installed packages: `{environment['digest']}`",
    )


def _bullets(*lines: str) -> str:
    return "\n".join(f"- {line}" for line in lines)
