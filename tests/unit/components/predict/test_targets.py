"""An output contains either its previous content or the whole batch."""

import json
from datetime import date
from decimal import Decimal

import pandas as pd
import pytest
import sqlalchemy as sa
from sluice_components.errors import SourceError
from sluice_components.predict.errors import OutputError
from sluice_components.predict.job import Locations
from sluice_components.predict.stage import predict
from support.file_size_limit import limit_file_size
from support.ledger.postgres_server import postgres
from support.messages import assert_message, raises
from support.models.batches import HEADER, TWO_LOANS, answer, build_job, run_batch
from support.models.packages import loans
from support.servers.object_store import object_store
from support.tiers import integration


@pytest.fixture(autouse=True)
def source(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)


@pytest.fixture(scope="module")
def server():
    with postgres() as running:
        yield running


@pytest.fixture(params=["sqlite", integration("postgres")])
def database(request, tmp_path):
    if request.param == "sqlite":
        return str(tmp_path / "shop.db")
    return request.getfixturevalue("server").database()


def select(database, query):
    engine = sa.create_engine(
        database if "://" in database else f"sqlite:///{database}", poolclass=sa.NullPool
    )
    with engine.connect() as connection:
        return connection.exec_driver_sql(query).all()


def interrupt(verb, *_):
    if verb == "predicted":
        raise KeyboardInterrupt


def test_ctrl_c_leaves_the_file_unchanged_and_no_temporary_file(tmp_path):
    (tmp_path / "out.csv").write_text("yesterday")
    with pytest.raises(KeyboardInterrupt):
        predict(build_job(tmp_path, write="out.csv"), Locations(), interrupt)
    assert [path.read_text() for path in tmp_path.glob("*out*")] == ["yesterday"]


@pytest.mark.parametrize(("room", "place"), [(2_000_000, "out.csv"), (100_000, "TMPDIR")])
def test_a_full_disk_is_reported_and_leaves_the_file_unchanged(tmp_path, room, place):
    (tmp_path / "out.csv").write_text("yesterday")
    loans(20_000).to_csv(tmp_path / "in.csv")
    job = build_job(tmp_path, write="out.csv")
    with pytest.raises(OSError, match=f"File too large.*{place}"), limit_file_size(room):
        predict(job, Locations())
    assert [path.read_text() for path in tmp_path.glob("*out*")] == ["yesterday"]


def test_a_database_file_that_filled_the_disk_releases_the_space(tmp_path):
    (tmp_path / "in.csv").write_text(HEADER + f"{'x' * 2000},5,30,north,1\n" * 3000)
    job = build_job(tmp_path, write="shop.db", table="answers")
    with raises(OutputError, "WriteFailed", "answers"), limit_file_size(1_000_000):
        predict(job, Locations())
    assert [path.stat().st_size for path in tmp_path.glob("shop*")] == [0]


def test_a_leftover_partial_file_is_replaced_and_a_private_output_stays_private(tmp_path):
    (tmp_path / ".out.csv.partial").write_text("x\n" * 9999)
    (tmp_path / "out.csv").touch(mode=0o600)
    run_batch(tmp_path, "in.csv", "out.csv")
    (written,) = tmp_path.glob("*out*")
    assert (len(pd.read_csv(written)), written.stat().st_mode & 0o777) == (2, 0o600)


@pytest.mark.integration
@pytest.mark.parametrize("table", ["", "answers"])
def test_the_second_of_two_concurrent_batches_is_refused(tmp_path, server, table):
    job = build_job(tmp_path, write=server.database() if table else "out.csv", table=table)
    refused = []

    def run_second(verb, *_):
        if verb == "predicted":
            refused.append(pytest.raises(OutputError, predict, job, Locations()))  # noqa: RUF061

    predict(job, Locations(), run_second)
    assert refused[0].value.code == "OutputLocked"
    assert (
        len(select(job.target, "select * from answers") if table else pd.read_csv(job.target)) == 2
    )


@pytest.mark.parametrize(
    ("read", "write"),
    [
        ("in.csv", "in.csv"),
        ("in.csv", "link.csv"),
        (".", "o.csv"),
        ("*.csv", "o.csv"),
        ("in.csv", "model/o.csv"),
    ],
)
def test_the_output_must_not_overlap_the_inputs(tmp_path, read, write):
    (tmp_path / "link.csv").symlink_to("in.csv")
    with raises(OutputError, "OutputOverlapsSource"):
        run_batch(tmp_path, read, write)


def test_no_source_column_is_mistaken_for_a_prediction(tmp_path):
    text = TWO_LOANS.replace("id", "Prediction")
    with raises(OutputError, "OutputColumnConflict", "'Prediction'", "--prefix new_"):
        answer(tmp_path, text)
    assert {"Prediction", "new_prediction"} < set(answer(tmp_path, text, prefix="new_"))
    with raises(SourceError, "UnknownColumn", "'regoin'", "--keep"):
        answer(tmp_path, text, keep=["regoin"])


def test_formulas_are_escaped_in_csv_with_a_warning(tmp_path):
    ids = ["=1+1", "-5", "+49 30 1", "007"]
    (tmp_path / "in.csv").write_text(HEADER + "".join(f"{one},5,30,north,1\n" for one in ids))
    (warning,) = run_batch(tmp_path, "in.csv", "out.csv").warnings
    assert list(pd.read_csv(tmp_path / "out.csv")["id"]) == ["'=1+1", *ids[1:]]
    assert_message(warning, "id", 1)


def test_cells_of_any_type_are_written_to_every_output_format(tmp_path, database):
    odd = {"tags": [[1, 2]], "day": [date(2025, 1, 2)], "a %(b)s": [Decimal("1.10")]}
    odd |= {"far": [float("inf")], "ean": [4006381333931.0], "none": [None], "at": pd.Timestamp(0)}
    loans(1).assign(**odd).to_parquet(tmp_path / "in.parquet")
    for target in ("out.csv", "out.jsonl"):
        run_batch(tmp_path, "in.parquet", target, keep=list(odd))
    run_batch(tmp_path, "in.parquet", database, table="answers")
    assert '"[1, 2]",2025-01-02,1.10,"inf","4006381333931",' in (tmp_path / "out.csv").read_text()
    row = json.loads((tmp_path / "out.jsonl").read_text())
    assert list(row.values())[:4] == [[1, 2], "2025-01-02", "1.10", "Infinity"]
    assert select(database, "select tags, ean from answers") == [("[1, 2]", 4006381333931)]


@pytest.mark.slow
def test_a_table_is_replaced_atomically_and_only_if_its_schema_matches(tmp_path, database):
    for _ in range(2):
        run_batch(tmp_path, "in.csv", database, table="answers")
    (tmp_path / "in.csv").write_text(f"{HEADER}9,5,30,north,1\n")
    with pytest.raises(KeyboardInterrupt):
        predict(build_job(tmp_path, write=database, table="answers"), Locations(), interrupt)
    with pytest.raises(OutputError) as error:
        run_batch(tmp_path, "in.csv", database, table="answers", keep=["id"])
    assert error.value.code == "TableSchemaMismatch"
    with pytest.raises(OutputError) as error:
        run_batch(tmp_path, database, database, table="answers", source={"query": "answers"})
    assert error.value.code == "OutputOverlapsSource"
    run_batch(tmp_path, database, database, table="again", source={"query": "answers"}, keep=["id"])
    assert select(database, "select id, prediction from again") == [("007", 1), ("008", 0)]


@pytest.mark.slow
def test_objects_with_a_date_placeholder_are_read_and_written(tmp_path, monkeypatch):
    with object_store(tmp_path / "store") as store:
        for name, value in store.environment.items():
            monkeypatch.setenv(name, value)
        store.put("loans", "in/1970-01-02.csv", TWO_LOANS.encode())
        job = build_job(
            tmp_path,
            "s3://loans/in/{date}.csv",
            "s3://loans/{date}.parquet",
            model={"uri": "s3://loans/model"},
        )
        (tmp_path / "model").rename(store.root / "loans/model")
        with pytest.raises(KeyboardInterrupt):
            predict(job, Locations(), interrupt, clock=lambda: 86_400)
        assert not list(store.root.rglob("*.parquet"))
        predict(job, Locations(), clock=lambda: 86_400)
    assert list(pd.read_parquet(store.root / "loans/1970-01-02.parquet")["prediction"]) == [1, 0]
