"""A table has the sums that the same rows would have in a pair log."""

from dataclasses import asdict, replace

import numpy as np
import pytest
from sluice_core.tally import Tally, TallyQuery
from sluice_judge import tables
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.rows import PairPage, PairRows, build_reference, compute_scores, rank_values
from sluice_judge.pairs.table import tally_page
from sluice_judge.pairs.unit_keys import assign_buckets, assign_days

COUNT = 1_000
BINARY = TallyQuery(positive="1")
ON_CLASSES = [
    *((one, BINARY) for one in ("Accuracy", "Detection", "BrierScore", "Ranking", "ClassRecall")),
    ("ClassRecall", TallyQuery(positive="1", only_positive_class=True)),
    ("Cost", TallyQuery(positive="1", costs=(1.0, 5.0))),
    ("Detection", TallyQuery(positive="1", default_label="0", matches_flags=True)),
]
ON_NUMBERS = [
    ("MeanSquaredError", TallyQuery(is_numeric=True, error_cap=0.1)),
    ("MeanAbsoluteError", TallyQuery(is_numeric=True)),
    ("PredictedTotal", TallyQuery(is_numeric=True)),
]


def flatten(value, path=()):
    if not isinstance(value, dict | tuple):
        return {path: value}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {at: one for key, part in items for at, one in flatten(part, (*path, key)).items()}


@pytest.mark.parametrize("days", [3, 400])
@pytest.mark.parametrize("requests", [ON_CLASSES, ON_NUMBERS], ids=["classes", "numbers"])
def test_a_table_has_the_sums_of_a_pair_log(requests, days, monkeypatch):
    monkeypatch.setattr(tables, "_PAGE_ROWS", 100)
    rng, missing = np.random.default_rng(0), np.nan if requests is ON_NUMBERS else ""
    values = rng.random((3, COUNT))
    values[2, 5] = 1e9
    values = values if requests is ON_NUMBERS else np.where(values > 0.7, "1", "0")
    times, groups = rng.integers(0, days, COUNT) * 86_400.0, rng.integers(0, 99, COUNT, np.uint64)
    rows = {
        "labels": np.where(rng.random(COUNT) < 0.1, missing, values[0]),
        "predictions": values[1:],
        "confidences": rng.random((2, COUNT)),
        "segments": {"shop": rng.choice(["a", "b", ""], COUNT)},
    }
    table = tables.PairTable(
        **rows, hashes=np.arange(COUNT, dtype=np.uint64), times=times, groups=groups
    )
    page = PairPage(
        **rows,
        cursor=0,
        now=0,
        times=40 * np.searchsorted(np.quantile(times, np.arange(1, 8) / 8), times),
        delays=np.zeros(COUNT, int),
        is_new=np.ones(COUNT, bool),
        previous_labels=np.full(COUNT, missing),
        users=assign_buckets(groups)[0],
        days=assign_days(times)[0],
    )
    tallies = table.tally_all((*one, ["shop"]) for one in requests)
    for (metric, query), found in zip(requests, tallies, strict=True):
        reference = build_reference(query, page.predictions, page.confidences)
        base = Tally(
            now=found.now,
            extent=found.extent,
            is_numeric=query.is_numeric,
            matches_flags=query.matches_flags,
        )
        scores = compute_scores(query, page.predictions, page.confidences)
        page = replace(page, ranks=np.stack(list(map(rank_values, scores))))
        expected = tally_page(MEASURES[metric], PairRows(page, query, reference), 0, base)
        assert flatten(asdict(found)) == pytest.approx(flatten(asdict(expected))), metric


def test_hashes_that_differ_only_in_their_lowest_bits_fix_the_order_of_the_sums():
    rng = np.random.default_rng(0)
    values, hashes = rng.lognormal(0, 2, (3, COUNT)), np.arange(COUNT, dtype=np.uint64) * 300

    def tally(rows):
        table = tables.PairTable(
            labels=values[0, rows],
            predictions=values[1:, rows],
            confidences=np.full((2, COUNT), np.nan),
            hashes=hashes[rows],
        )
        return table.tally(*ON_NUMBERS[1])

    assert tally(rng.permutation(COUNT)) == tally(np.arange(COUNT))
