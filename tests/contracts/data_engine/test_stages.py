"""Every engine reads, joins, validates and splits as the in-memory stages do."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from sluice_components.dataset import ROW_ID, Dataset, read_frame
from sluice_components.errors import DataError
from sluice_components.project.config import Project
from sluice_components.project.engine import EngineSettings
from sluice_components.row_sample import read_sample
from support.data.engine_stages import Stages

ROWS, PART_ROWS = 600, 200
ODD = 'Price "net"; `x`.y'
"""A name that breaks SQL unless it is quoted. Another column differs from it only in case."""
PROJECT = {
    "name": "orders",
    "source": {"path": "orders"},
    "joins": [
        {"source": {"path": "shops.csv"}, "on": {"shop": "id"}, "columns": ["city", "opened"]},
        {
            "source": {"path": "cities.parquet"},
            "on": ["city"],
            "columns": ["size", "coast"],
            "rename": {"size": "people"},
        },
    ],
    "schema": [
        {"name": "order", "type": "integer"},
        {"name": "email", "type": "string", "nullable": True, "personal": True},
        {"name": "customer", "type": "string", "nullable": True},
        {"name": "at", "type": "timestamp"},
        {"name": ODD, "type": "float", "minimum": 0},
        {"name": ODD.lower(), "type": "integer", "maximum": 8},
        {"name": "plan", "type": "string", "categories": ["a", "b"]},
        {"name": "opened", "type": "timestamp", "nullable": True},
        {"name": "people", "type": "integer", "nullable": True},
        {"name": "coast", "type": "boolean", "nullable": True},
        {"name": "outcome", "type": "string", "nullable": True},
    ],
    "quality": {
        "unique": ["order", ["email", "plan"]],
        "compare": ["at >= opened"],
        "mean": {ODD: [0, 1000]},
        "std": {"people": [0, 1e9]},
        "shares": {"plan": {"a": [0.3, 0.7]}},
        "frequency": "month",
    },
    "target": {"column": "outcome"},
    "time": "at",
    "window": {"start": "2024-01-03"},
    "features": {"numeric": [ODD], "categorical": ["plan", "customer"]},
    "split": {"method": "temporal", "holdout": 0.25, "gap": "2d"},
    "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
}


def write_sources(base):
    """Write orders whose faults, and whose evidence about formats, are in different parts."""
    random, number = np.random.default_rng(0), np.arange(ROWS)
    at = pd.Timestamp("2024-01-01") + pd.to_timedelta(number // 5, unit="D")
    orders = pd.DataFrame(
        {
            "order": number,
            "email": [f"{n}@example.com" for n in number],
            "customer": [f"c{n}" for n in random.integers(0, 60, ROWS)],
            "shop": random.choice(["s1", "s2", "s3", "unknown", ""], ROWS),
            "at": at.strftime("%d/%m/%Y"),
            ODD: [f"{n % 9 + 1},{n:03}" for n in number],
            ODD.lower(): number % 9,
            "plan": random.choice(["a", "b"], ROWS),
            "outcome": random.choice(["kept", "returned", "lost"], ROWS, p=[0.7, 0.25, 0.05]),
        },
        dtype=object,
    )
    for row, column, cell in [
        (599, ODD, "0,5"),
        (20, ODD, "-2,000"),
        (430, ODD.lower(), 12),
        (430, "plan", "c"),
        (250, ODD.lower(), "many"),
        (21, "at", "02/01/2019"),
        (410, "order", 30),
        (411, "order", 20),  # the first row with this key is invalid, so this one is kept
        (505, "order", 30),
        *[(row, "email", "twice@example.com") for row in (410, 450, 590)],
        *[(row, "plan", "a") for row in (410, 450, 590)],
        *[(row, name, "") for row in (40, 41, 300) for name in ("email", "customer")],
        (42, "outcome", ""),
    ]:
        orders.loc[row, column] = cell
    orders.loc[21, "shop"] = "s1"
    (base / "orders").mkdir()
    orders[:350].to_csv(base / "orders/1.csv", index=False)
    orders[350:].to_csv(base / "orders/2.csv", index=False)
    shops = "id,city,opened\ns1,Ulm,2020-05-01 10:00:00.5\ns2,Kiel,\ns3,,2021-01-01\n,Ulm,\n,Ulm,\n"
    (base / "shops.csv").write_text(shops)
    cities = {"city": ["Ulm", "Kiel"], "size": [2**60 + 1, None], "coast": [False, True]}
    pd.DataFrame(cities, dtype=object).to_parquet(base / "cities.parquet")


def prepare(base, engine, part_rows=PART_ROWS):
    stages = Stages(Project.model_validate(PROJECT), base, base / f"out-{part_rows}-{id(engine)}")
    return stages, stages.ingest(engine, part_rows), stages.validate()


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    folder = tmp_path_factory.mktemp("it's [a=b]")
    write_sources(folder)
    return folder


@pytest.fixture(scope="module")
def in_memory(base):
    return prepare(base, None)


@pytest.fixture(scope="module")
def on_engine(base, engine):
    return prepare(base, engine)


@pytest.fixture(scope="module")
def in_one_part(base):
    return prepare(base, EngineSettings(), ROWS)


def read_sides(stages):
    return read_frame(stages.folder / "train"), read_frame(stages.folder / "holdout")


@pytest.mark.slow
def test_reading_and_joining_give_the_table_of_the_in_memory_stage(in_memory, on_engine):
    expected, found = (read_frame(one[0].folder / "raw") for one in (in_memory, on_engine))

    pd.testing.assert_frame_equal(found, expected)
    assert on_engine[1] == in_memory[1]
    assert found[ODD][1] == 2.001
    assert found["at"][5] == pd.Timestamp("2024-01-02")
    assert len(Dataset.open(on_engine[0].folder / "raw").parts) >= ROWS / PART_ROWS


@pytest.mark.slow
def test_validation_gives_the_same_report_rows_and_quarantine(in_memory, on_engine):
    assert on_engine[2] == in_memory[2]
    assert on_engine[2]["reasons"]["order: not unique"] == 2
    assert on_engine[2]["reasons"]["email, plan: not unique"] == 1
    assert len(on_engine[2]["reasons"]) == 7
    for name in ("clean", "quarantine"):
        expected, found = (read_frame(one[0].folder / name) for one in (in_memory, on_engine))
        pd.testing.assert_frame_equal(found, expected)
    assert found["found_at"].iloc[-1] == "2.csv:242"


def test_rows_keep_their_position_in_the_source_as_their_id(on_engine):
    rows = pd.concat(Dataset.open(on_engine[0].folder / "clean").iter_frames([ROW_ID, "order"]))

    assert rows[rows[ROW_ID] != rows["order"]].to_numpy().tolist() == [[411, 20]]


@pytest.mark.parametrize("start", [{"holdout": 0.25, "gap": "2d"}, {"after": "2024-03-01"}])
def test_a_temporal_split_gives_the_same_rows(in_memory, on_engine, start):
    split = {"method": "temporal", **start}

    assert on_engine[0].split(split=split) == in_memory[0].split(split=split)
    for found, expected in zip(read_sides(on_engine[0]), read_sides(in_memory[0]), strict=True):
        pd.testing.assert_frame_equal(found, expected)
        assert found.attrs.get("personal") == expected.attrs.get("personal")


@pytest.mark.slow
@pytest.mark.parametrize("method", ["stratified", "random", "grouped"])
def test_a_seeded_split_depends_on_neither_the_engine_nor_the_parts(on_engine, in_one_part, method):
    by = {"by": "customer"} if method == "grouped" else {}
    split = {"method": method, "holdout": 0.25, **by}

    found = on_engine[0].split(split=split)

    assert found == in_one_part[0].split(split=split)
    assert found["holdout_digest"] != in_one_part[0].split(split=split, seed=1)["holdout_digest"]
    train, holdout = read_sides(on_engine[0])
    assert set(train["order"]).isdisjoint(holdout["order"])
    if method == "grouped":
        learned, held = (set(side["customer"].dropna()) for side in (train, holdout))
        assert learned.isdisjoint(held)
        assert 13 <= len(held) <= 16
    else:
        assert len(holdout) == np.ceil((len(train) + len(holdout)) * 0.25)
    for sides in found["classes"].values() if method == "stratified" else ():
        assert sides[1] == pytest.approx(sum(sides) * 0.25, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("method", ["stratified", "random", "grouped"])
def test_a_portable_split_gives_the_same_rows(in_memory, on_engine, method):
    by = {"by": "customer"} if method == "grouped" else {}
    split = {"method": method, "holdout": 0.25, "portable": True, **by}

    assert on_engine[0].split(split=split) == in_memory[0].split(split=split)


def test_too_many_training_rows_are_reduced_to_a_stratified_sample(in_memory, on_engine, engine):
    whole, found = in_memory[0].split(), on_engine[0].split(sample=350)

    train, _ = read_sides(on_engine[0])
    assert found == whole | {"sampled": 350, "train_digest": found["train_digest"]}
    assert read_sample(train.attrs).model_dump() == {
        "engine": engine.name,
        "rows": 350,
        "available": whole["train"],
        "seed": 0,
        "stratified": True,
    }
    assert set(train["order"]) < set(read_sides(in_memory[0])[0]["order"])
    for name, (rows, _) in whole["classes"].items():
        share = rows / whole["train"]
        assert (train["outcome"] == name).sum() == pytest.approx(350 * share, abs=1)


def assert_same_error(code, run, expected, found):
    errors = []
    for stages in (expected, found):
        with pytest.raises(DataError) as raised:
            run(stages)
        errors.append((raised.value.code, str(raised.value).replace(str(stages.folder), "")))
    assert errors[1] == errors[0]
    assert errors[0][0] == code


@pytest.mark.parametrize(
    ("code", "changes"),
    [
        ("EmptyWindow", {"window": {"start": "2030-01-01"}}),
        ("EmptySplit", {"split": {"method": "temporal", "after": "2030-01-01"}}),
        ("SingleClass", {"target": {"column": "order", "above": 100, "task": "classification"}}),
        ("RequiresTwoClasses", {"target": {"column": "outcome", "positive": "kept"}}),
        (
            "ClassTooSmall",
            {
                "target": {"column": "order", "above": 598},
                "split": {"method": "stratified", "holdout": 0.2},
            },
        ),
    ],
)
def test_an_impossible_split_gives_the_same_error(in_memory, on_engine, code, changes):
    assert_same_error(code, lambda stages: stages.split(**changes), in_memory[0], on_engine[0])


@pytest.mark.parametrize(
    ("code", "rows", "shops"),
    [
        ("DuplicateJoinKey", "a,1,1\nb,2,0\n", "a,1\nb,2\nc,3\nb,4\na,5\n"),
        ("ColumnTypeMismatch", "a,,1\nb,,0\na,x,1\nb,y,0\n", "a,1\n"),
        ("TooManyMissingValues", "a,,1\nb,,0\na,,1\n", "a,1\n"),
        ("NoValidRows", "a,-1,1\nb,-2,0\na,-3,1\n", "a,1\n"),
    ],
)
def test_an_unusable_table_gives_the_same_error(tmp_path, engine, code, rows, shops):
    (tmp_path / "rows.csv").write_text(f"shop,x,y\n{rows}")
    (tmp_path / "shops.csv").write_text(f"shop,size\n{shops}")
    sections = {
        "source": {"path": "rows.csv"},
        "joins": [{"source": {"path": "shops.csv"}, "on": ["shop"], "columns": ["size"]}],
        "schema": [
            {"name": "x", "type": "integer", "minimum": 0},
            {"name": "y", "type": "integer"},
            {"name": "size", "type": "integer", "nullable": True},
        ],
        "quality": None,
        "time": None,
        "window": None,
    }
    expected = Stages(Project.model_validate(PROJECT | sections), tmp_path, tmp_path / "memory")
    found = replace(expected, folder=tmp_path / "engine")

    def run(stages):
        stages.ingest(engine if stages is found else None, 2)
        stages.validate()

    assert_same_error(code, run, expected, found)


@pytest.mark.slow
def test_views_give_the_features_of_the_in_memory_stage(base, engine, tmp_path):
    view = {
        "name": "earlier",
        "source": {"path": "orders"},
        "key": ["customer"],
        "time": "at",
        "latest": ["plan"],
        "rename": {"plan": "last_plan"},
        "aggregates": [{"name": "orders_7d", "count": "*", "over": "7d"}],
    }
    features = [
        {"name": "last_plan", "type": "string", "nullable": True},
        {"name": "orders_7d", "type": "integer"},
    ]
    sections = {"joins": [], "views": [view], "schema": [*PROJECT["schema"][:7], *features]}
    expected = Stages(Project.model_validate(PROJECT | sections), base, tmp_path / "memory")
    found = replace(expected, folder=tmp_path / "engine")

    assert found.ingest(engine, PART_ROWS) == expected.ingest(None, PART_ROWS)
    assert read_frame(found.folder / "raw")["orders_7d"].nunique() > 2
