"""`sluice.compare` neither merges, drops nor invents classes, and loses no digits of a score."""

import pytest
import sluice
from sklearn.metrics import roc_auc_score
from sluice.errors import InvalidInputError
from support.compare import build_rows, build_topics

ROWS, TOPICS = build_rows(), build_topics()
CLASSES = {"label": "y", "stable": "old", "candidate": "new"}
LATE = TOPICS.index % 5 < 3


def compare(rows, **options):
    return sluice.compare(rows, **CLASSES | options)


@pytest.mark.parametrize("label", ["crypto", "\\N", "?", "None"])
def test_labels_that_no_model_predicts_neither_shrink_the_loss_nor_widen_the_margin(label):
    found, clean = compare(TOPICS.assign(y=TOPICS.y.mask(LATE, label))), compare(TOPICS[~LATE])

    assert found.verdict == clean.verdict == "Harm"
    assert found.gates[0].loss == clean.gates[0].loss
    assert found.gates[0].margin == clean.gates[0].margin


def test_an_unknown_class_is_an_error_in_the_metrics_and_is_reported():
    rows = TOPICS.assign(y=TOPICS.y.mask(LATE, "crypto"))

    found = compare(rows)

    assert found.metrics["accuracy"]["stable"] == (rows.y == rows.old).mean()
    assert "crypto, the label of 3,600 rows" in found.notes[0]


def test_a_label_that_is_another_name_for_a_class_is_refused():
    with pytest.raises(InvalidInputError, match="a class of the labels"):
        compare(TOPICS.assign(y=TOPICS.y.replace("sport", "sports")), objective="classify")


def test_a_second_spelling_of_some_labels_is_refused_unless_it_is_rare():
    def misspell(rows):
        return TOPICS.assign(y=TOPICS.y.mask(rows & (TOPICS.y == "news"), "newss"))

    with pytest.raises(InvalidInputError, match="'newss' seems to be another name"):
        compare(misspell(LATE))
    assert compare(misspell(TOPICS.index < 60)).verdict == "Harm"


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_codes_that_are_equal_as_numbers_stay_distinct(tmp_path, suffix):
    rows = TOPICS.replace({"arts": "3.2", "news": "3.20", "sport": "4.5"})
    rows["new"] = rows.old.replace("3.20", "3.2")
    getattr(rows, f"to_{suffix}")(path := tmp_path / f"rows.{suffix}")

    assert compare(path, objective="classify").verdict == "Harm"
    with pytest.raises(InvalidInputError, match="equal as numbers"):
        compare(path)


@pytest.mark.parametrize(
    ("rows", "options"),
    [
        (TOPICS.assign(new=TOPICS.new.mask(TOPICS.index % 9 == 0, "travel")), {}),
        (ROWS.assign(new=ROWS.new.mask(ROWS.index % 9 == 0, 2)), {"objective": "classify"}),
    ],
)
def test_a_predicted_class_without_labels_is_an_error(rows, options):
    found = compare(rows, **options)

    assert found.verdict == "Harm"
    assert found.metrics["accuracy"]["candidate"] == (rows.y == rows.new).mean()


@pytest.mark.parametrize(
    ("cells", "options"),
    [
        ({"y": 0.5}, {}),
        ({"y": 0.5}, {"stable": "p_old", "candidate": "p_new"}),
        ({"y": 2, "old": 2, "new": 2}, {}),
        ({"y": 2, "new": 3}, {}),
    ],
)
def test_a_few_odd_cells_do_not_select_another_objective(cells, options):
    rows = ROWS.assign(
        **{name: ROWS[name].mask(ROWS.index == 7, one) for name, one in cells.items()}
    )

    with pytest.raises(InvalidInputError, match=r"position 7.*objective"):
        compare(rows, **options)


def test_rare_purchases_are_quantities():
    spent = ROWS.amount * (ROWS.p_old > 0.99)

    assert sluice.compare(spent, ROWS.p_old, ROWS.p_new).objective == "amount"


@pytest.mark.parametrize("kind", ["float32", "float16"])
@pytest.mark.parametrize("threshold", [0.35, 0.7, 19 / 21])
def test_a_score_in_low_precision_reaches_its_threshold(kind, threshold):
    scores = ROWS.p_old.round(2).mask(ROWS.index % 3 == 0, threshold)

    found = sluice.compare(ROWS.y, scores, scores.to_numpy().astype(kind), threshold=threshold)

    assert found.metrics["recall"]["candidate"] == found.metrics["recall"]["stable"]


@pytest.mark.parametrize("stored", [None, "float64"])
@pytest.mark.parametrize(("kind", "threshold"), [("float16", 0.1), ("float32", 0.7)])
def test_a_score_in_a_data_frame_reaches_its_threshold_after_widening(kind, threshold, stored):
    scores = ROWS.p_old.round(2).mask(ROWS.index % 3 == 0, threshold)
    rows = ROWS.assign(old=scores, new=scores.astype(kind).astype(stored or kind))

    found = compare(rows, threshold=threshold)

    assert found.metrics["recall"]["candidate"] == found.metrics["recall"]["stable"]


def test_a_threshold_just_above_a_tied_score_excludes_it():
    scores = ROWS.p_old.round(2).mask(ROWS.index % 3 == 0, 0.5)

    found = compare(ROWS.assign(old=scores, new=scores.replace(0.5, 0.4)), threshold=0.5001)

    assert found.metrics["recall"]["candidate"] == found.metrics["recall"]["stable"]


def test_tiny_probabilities_keep_their_ranks():
    old, new = ROWS.p_old * 1e-20, ROWS.p_bad * 1e-20

    found = sluice.compare(ROWS.y, old, new)

    expected = {"stable": roc_auc_score(ROWS.y, old), "candidate": roc_auc_score(ROWS.y, new)}
    assert found.metrics["roc_auc"] == pytest.approx(expected, abs=1e-4)
    assert found.verdict != "Safe"
