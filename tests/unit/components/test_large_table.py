"""A table of parts is fitted on a stated sample, and evaluated on all held-out rows."""

import pickle
from collections import Counter

import numpy as np
import pandas as pd
import pytest
import sqlglot
from sklearn.metrics import mean_absolute_error, roc_auc_score
from sluice_components import memory
from sluice_components.dataset import Dataset, read_frame
from sluice_components.errors import DataError, LeakageError, SourceError, TargetError
from sluice_components.evaluate import holdout_rows
from sluice_components.evaluate.holdout_rows import require_unseen_rows
from sluice_components.ingest.open_source import open_files
from sluice_components.model_inputs import LabelledRows
from sluice_components.project.config import Reviewed
from sluice_components.project.engine import EngineSettings
from sluice_components.project.source import Source
from sluice_components.project.target import Target
from sluice_components.reviews.plan import ReviewPlan
from sluice_components.reviews.stage import add_reviews
from sluice_components.row_sample import read_sample
from sluice_components.row_use import summarize_rows
from sluice_components.split import parts
from sluice_components.split.sample import allocate, draw_sample
from sluice_components.split_plan import SplitPlan
from sluice_components.table import read
from sluice_components.table.profile import profile_table
from sluice_package.schema import Column
from sluice_pipelines.verification import make_again
from support.data.engine_stages import Stages, limit_parts
from support.file_size_limit import limit_file_size
from support.ledger.review_rows import review_row
from support.messages import assert_message, raises
from support.models.stages import build_project, run_stages

pytestmark = pytest.mark.slow

_RANDOM = np.random.default_rng(0)
ROWS = pd.DataFrame({"x": _RANDOM.normal(size=2000), "shop": _RANDOM.choice(["a", "b"], 2000)})
ROWS["y"] = (ROWS["x"] + _RANDOM.normal(size=2000) > 1).astype(int)
SECTIONS = {"slices": ["shop"], "refit": True, "champion": {"metric": "accuracy"}}


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    """A model from a machine on which only 400 rows fit in memory."""
    with limit_parts(700), pytest.MonkeyPatch.context() as patch:
        patch.setattr(memory, "find_memory_budget", lambda: 245_000)
        patch.setattr(holdout_rows, "EXAMPLE_ROWS", 300)
        return run_stages(build_project(ROWS, "y", **SECTIONS), ROWS, tmp_path_factory.mktemp("l"))


def predict_holdout(package, method):
    held = read_frame(package.folder.parent / "holdout")
    model = pickle.loads((package.folder.parent / "model").read_bytes())
    return held["y"], getattr(model, method)(held[["x"]])


def test_the_metrics_and_slices_use_all_held_out_rows(package):
    truth, scores = predict_holdout(package, "predict_proba")

    assert package.metrics["rows"] == len(truth) == 500
    assert package.metrics["metrics"]["roc_auc"] == pytest.approx(
        roc_auc_score(truth, scores[:, 1])
    )
    assert sum(group["rows"] for group in package.metrics["slices"][0]["groups"]) == 500


def test_the_lineage_card_and_report_state_both_samples(package):
    data, card = package.lineage["data"], package.read("sluice/card.md").decode()
    sample = {"engine": "duckdb", "rows": 400, "seed": 0, "stratified": True}

    assert data["sample"] == sample | {"available": 1500}
    assert data["refit_sample"] == sample | {"available": 2000}
    assert (data["training_rows"], data["refit_rows"]) == (400, 400)
    assert "400 of the 2,000" in card
    for text in (card, (package.folder.parent / "report").read_text()):
        assert "400 of the 1,500" in text
    assert_message(summarize_rows(data), "1,500", "400", "500")


def test_a_champion_is_compared_on_the_held_out_rows_that_it_has_not_seen(package, tmp_path):
    project = build_project(ROWS, "y", engine={"sample": 400}, **SECTIONS)
    with limit_parts(700):
        new = run_stages(project, ROWS, tmp_path, champion=package)

    seen = read_frame(package.folder.parent / "rows")["x"]
    unseen = (~read_frame(tmp_path / "holdout")["x"].isin(seen)).sum()
    assert f" {unseen} " in new.metrics["champion"]["basis"]
    assert new.metrics["champion"]["difference"] == pytest.approx(0, abs=0.03)


@pytest.mark.integration
def test_a_machine_with_more_memory_verifies_the_model_with_the_recorded_samples(package):
    found = make_again(package, base=package.folder.parent)

    assert (found.differences, found.step) == ((), "")


def test_a_regression_that_fits_in_memory_uses_all_training_rows(tmp_path):
    rows = ROWS.assign(y=ROWS["x"] * 2 + ROWS["y"])
    with limit_parts(700):
        package = run_stages(build_project(rows, "y", engine={"duckdb": {}}), rows, tmp_path)

    assert package.lineage["data"]["training_rows"] == 1500
    assert "sample of" not in package.read("sluice/card.md").decode()
    error = mean_absolute_error(*predict_holdout(package, "predict"))
    assert package.metrics["metrics"]["mean_absolute_error"] == pytest.approx(error)


def test_evaluation_finds_a_training_row_in_any_part_of_the_hold_out(package):
    holdout = holdout_rows.read_holdout(package.folder.parent / "holdout", ["y"], 2)
    train = LabelledRows(frame=read_frame(package.folder.parent / "holdout")[-2:], digest="d")

    with pytest.raises(LeakageError, match="2 of 500"):
        require_unseen_rows(train, holdout, "d")


def test_a_reviewed_row_from_any_part_of_the_hold_out_is_left_out(package):
    holdout = Dataset.open(package.folder.parent / "holdout")
    plan = ReviewPlan(reviewed=Reviewed(), features=(Column(name="x", type="float"),), target="y")
    values = {"held": holdout.read()["x"].iloc[-1], "new": 9.0}
    rows = {k: review_row(k, {"x": x}, label="1", labelled_by="ann") for k, x in values.items()}

    whole, report = add_reviews(read_frame(package.folder.parent / "train"), holdout, rows, plan)

    assert (report.rows, report.left_out) == (1, {"in the hold-out": 1})
    assert (len(whole), read_sample(whole.attrs).rows) == (401, 400)


def test_a_hold_out_whose_predictions_exceed_the_memory_is_rejected(package, monkeypatch):
    monkeypatch.setattr(holdout_rows, "find_free_memory", lambda: 50_000)

    with raises(SourceError, "InsufficientMemory", "500", "`split.holdout`"):
        holdout_rows.read_holdout(package.folder.parent / "holdout", ["y"], 2)


def draw(frames, **plan):
    wanted = SplitPlan(split=None, target=Target(column="y"), **plan)
    return draw_sample(lambda: frames, wanted, EngineSettings())


def test_the_sample_depends_on_the_seed_but_not_on_the_parts():
    whole = draw([ROWS], sample=300)

    pd.testing.assert_frame_equal(draw([ROWS[:7], ROWS[:0], ROWS[7:]], sample=300), whole)
    assert not whole.equals(draw([ROWS], sample=300, seed=1))


def test_the_default_sample_is_as_large_as_the_memory_allows(monkeypatch):
    monkeypatch.setattr(memory, "find_memory_budget", lambda: 300_000)

    assert len(draw([ROWS])) == 490


@pytest.mark.parametrize(
    ("sizes", "total", "expected"),
    [
        ([700, 200, 100], 101, [71, 20, 10]),
        ([9980, 17, 3], 100, [87, 10, 3]),
        ([500, 500, 500], 20, [10, 10, 10]),
        ([5, 7], 100, [5, 7]),
    ],
)
def test_classes_keep_their_share_and_rare_ones_a_minimum(sizes, total, expected):
    assert list(allocate(dict(enumerate(sizes)), total, least=10).values()) == expected


def prepare(folder, rows=ROWS, **sections):
    rows.to_csv(folder / "rows.csv", index=False)
    stages = Stages(build_project(rows, "y", **sections), folder, folder / "out")
    stages.ingest(EngineSettings(), 700)
    stages.validate()
    return stages


def test_identical_rows_in_different_parts_stay_on_one_side(tmp_path):
    stages = prepare(tmp_path, pd.concat([ROWS[:700]] * 2))

    stages.split()

    held = Counter(read_frame(stages.folder / "holdout")["x"])
    assert Counter(held.values()) == {2: 175}


def test_a_hold_out_that_overlaps_the_training_rows_is_detected(tmp_path, monkeypatch):
    stages = prepare(tmp_path, split={"method": "grouped", "by": "shop", "holdout": 0.5})

    def hold_out_first_rows(engine, *_):
        query = sqlglot.parse_one("SELECT id FROM owners WHERE id < 100 ORDER BY id")
        return engine.write(query, str(engine.scratch()))

    monkeypatch.setattr(parts, "draw_holdout", hold_out_first_rows)
    with raises(LeakageError, "GroupOverlap", "1,900"):
        stages.split()


def test_a_single_group_cannot_be_split(tmp_path):
    split = {"method": "grouped", "by": "shop", "holdout": 0.5}

    with raises(TargetError, "TooFewGroups", "shop", "`split.by`"):
        prepare(tmp_path, ROWS.assign(shop="a"), split=split).split()


def test_a_full_disk_is_reported_and_leaves_no_intermediate_files(tmp_path):
    ROWS.to_csv(tmp_path / "rows.csv", index=False)
    stages = Stages(build_project(ROWS, "y"), tmp_path, tmp_path / "out")

    with raises(DataError, "SpillDiskFull", tmp_path / "big", "spill"), limit_file_size(4000):
        stages.ingest(EngineSettings.model_validate({"duckdb": {"spill": "big"}}), 700)

    assert not [*(tmp_path / "big").iterdir(), *stages.folder.iterdir()]


def test_a_large_parquet_file_is_profiled_in_chunks_with_the_same_result(tmp_path, monkeypatch):
    (tmp_path / "year=2024").mkdir()
    ROWS.assign(shop=ROWS["shop"].where(ROWS.index > 800)).to_parquet(tmp_path / "year=2024/a")
    source = Source(path=".")
    files = open_files(tmp_path, source)
    whole = profile_table(files, source)

    monkeypatch.setattr(read, "CHUNK_ROWS", 700)

    assert [len(piece) for _, piece in read.iter_table(files, source)] == [700, 700, 600]
    assert profile_table(files, source) == whole


def test_the_size_limit_also_applies_to_a_parquet_file_that_is_read_in_parts(tmp_path):
    ROWS.to_parquet(tmp_path / "rows.parquet")
    project = build_project(ROWS, "y", source={"path": "rows.parquet", "max_unpacked": "40KB"})

    with raises(SourceError, "SizeLimitExceeded", "rows.parquet", "max_unpacked"):
        Stages(project, tmp_path, tmp_path / "out").ingest(EngineSettings(), 700)
