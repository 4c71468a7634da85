"""Compares two models by their predictions."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

from sluice._boundary import public, translate_errors
from sluice._options import map_flags
from sluice.services.messages.python_wording import render

if TYPE_CHECKING:
    from sluice.services.compare.result import ComparisonResult


@public
def compare(
    data: Any = None,
    stable: Any = None,
    candidate: Any = None,
    *,
    label: Any = None,
    time: Any = None,
    group: Any = None,
    weight: Any = None,
    segments: str | Sequence[str] | Mapping[str, Any] = (),
    stable_proba: Any = None,
    candidate_proba: Any = None,
    objective: str | None = None,
    loss: str | Callable[[Any, Any], Any] | None = None,
    metric: Callable[[Any, Any], Any] | None = None,
    quantile: float | None = None,
    capacity: float | None = None,
    positive: object = None,
    threshold: float | None = None,
    margin: float | None = None,
    source: Mapping[str, Any] | None = None,
    explain: bool = False,
) -> "ComparisonResult":
    """Test whether a candidate is worse than the stable model, given labels and predictions.

    Each column is a name in `data`, or an array with one value for each row. Use rows that neither
    model was trained on. The gates are those of a default rollout policy.

    Args:
        data: A pandas or Polars DataFrame, an Arrow table, a dict of arrays, or the path of a
            table. Without `label`, it is the labels, as in `compare(y, old, new)`.
        stable: The current model's classes, probabilities of the positive class, or numbers.
        candidate: The new model's predictions, of the same kind.
        label: The true outcomes. Unknown ones may be missing.
        time: The date or time of each row. Rows of one day then do not count as independent.
            Defaults to a column or an index of dates. Pass `"none"` to ignore them.
        group: What related rows share, such as a customer or a store.
        weight: How much each row counts, such as the amount of a payment.
        segments: Columns whose values are also judged separately, or a dict of arrays.
        stable_proba: Stable's probabilities of the positive class, if `stable` has classes.
        candidate_proba: The candidate's probabilities, if `candidate` has classes.
        objective: `classify`, `detect`, `score` or `amount`. By default, it is inferred.
        loss: Your own loss of one row, as a function of `label` and `prediction` or as an
            expression. For an amount also `squared`, which is the default, or `absolute`.
        metric: A function of all labels and all predictions, such as `f1_score`. It is judged by
            resampling, in addition to the gates.
        quantile: The quantile that both models forecast, such as 0.9. It selects the pinball loss.
        capacity: The share of top-scoring rows that you act on, such as 0.01.
        positive: The class of interest, and of high scores.
        threshold: The score from which a row counts as positive.
        margin: The loss that must be ruled out: a difference of accuracy, or else a share of
            stable's value. By default, it is that of a drafted policy.
        source: Format options, such as `{"dates": "day-first"}`.
        explain: Whether to search the other columns of `data` for the segments in which the
            candidate is worse.

    Raises:
        InvalidInputError: A column is missing or ambiguous, or does not fit the options.
    """
    given = dict(locals())
    from sluice.services.compare.options import CompareOptions
    from sluice.services.compare.run import run_comparison
    from sluice.services.compare.sources import is_source, name_segments

    if label is None and not is_source(data):
        data, given["label"] = None, data
    names = [one.name for one in fields(CompareOptions)]
    arguments = map_flags(*names, segment="segments")
    with translate_errors(arguments):
        given |= {"segments": name_segments(segments), "source": source or {}}
        result = run_comparison(data, CompareOptions(**{name: given[name] for name in names}))
    return replace(result, notes=tuple(render(note, arguments) for note in result.notes))
