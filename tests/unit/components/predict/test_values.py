"""Unusual values keep their meaning in a batch, and never stop it if the model ignores them."""

import json
import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal

import fastavro
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.ingest import database
from sluice_components.predict.database import choose_names
from sluice_components.predict.errors import OutputError
from sluice_components.predict.spellings import CellRestorer
from sluice_package.schema import Column
from support.ledger.world import shared_postgres
from support.messages import assert_message, raises
from support.models.batches import HEADER, run_batch, seal_project

INPUTS = {"amount": 5.0, "age": 30, "region": "north", "member": True}
ODD = """
create table odd (
  amount numeric, age smallint, region varchar, member boolean, until timestamptz, day date,
  price numeric, ratio real, term interval, closes time, open tstzrange, host inet, unset uuid
);
insert into odd values
  (1.250, 30, 'north', true, '1850-07-01 00:30+02', '2025-01-02', 1.5, 0.1, '1 mon', '24:00',
   '[2025-01-01,infinity)', '10.0.0.1/8', null),
  (9000, 30, 'north', true, 'infinity', '-infinity', 'NaN', 'NaN', '178000000 years', null,
   'empty', null, null),
  ('NaN', 30, 'north', true, '12000-01-01 00:00+00', '0044-03-15 BC', 1e-30, null, null, null,
   null, null, null);
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    found = tmp_path_factory.mktemp("values")
    seal_project(found)
    return found


@pytest.fixture
def url():
    return shared_postgres().database().replace("+psycopg", "")


def execute(url, statement):
    with psycopg.connect(url) as connection:
        found = connection.execute(statement)
        return found.fetchall() if found.description else None


def write_parquet(folder, **columns):
    rows = len(next(iter(columns.values())))
    inputs = {name: [value] * rows for name, value in INPUTS.items()}
    pq.write_table(pa.table(columns | inputs), folder / "in.parquet")


@pytest.mark.integration
@pytest.mark.parametrize("chunk_rows", [1, 10])
def test_values_that_python_cannot_hold_pass_through_postgres(folder, url, monkeypatch, chunk_rows):
    execute(url, ODD)
    monkeypatch.setattr(database, "ROWS", chunk_rows)
    monkeypatch.setenv("PGTZ", "Europe/Berlin")
    monkeypatch.setenv("PGDATESTYLE", "German")
    names = [name for (name,) in execute(url, "select json_object_keys(to_json(odd)) from odd")]
    for _ in range(2):
        report = run_batch(folder, url, url, source={"query": "odd"}, table="scored")
    assert (report.summary.rows, report.warnings) == (3, ())
    copied = f"select {', '.join(dict.fromkeys(names))} from scored"
    assert execute(url, f"select count(*) from (table odd intersect {copied}) same") == [(3,)]
    report = run_batch(folder, url, source={"query": "odd"}, keep=["day"])
    assert_message(*report.warnings, "day", "infinity")
    days = pq.read_table(folder / "out.parquet")["day"].to_pylist()
    assert days == ["2025-01-02", "-infinity", "0044-03-15 BC"]


@pytest.mark.integration
def test_an_existing_table_with_simpler_types_is_filled_with_a_warning(folder, url):
    at = pa.array([0], pa.timestamp("s", "Asia/Tokyo"))
    write_parquet(folder, at=at, paid=[Decimal("0.10")], raw=[b"\x01"])
    execute(
        url,
        "create table scored (at timestamp, paid float8, raw text, prediction bigint, "
        "confidence float8, model_version text, refusal_reason text)",
    )
    report = run_batch(folder, "in.parquet", url, table="scored", keep=["at", "paid", "raw"])
    assert_message("\n".join(report.warnings), "at: ", "paid: ")
    found = execute(url, "select at::text, paid, raw from scored")
    assert found == [("1970-01-01 00:00:00", 0.1, "01")]


@pytest.mark.integration
def test_a_table_with_long_and_reserved_names_can_be_replaced(folder, url):
    question = "Насколько вы довольны работой нашей службы"
    header = f"{question} доставки,{question} поддержки,xmin,{HEADER}"
    (folder / "in.csv").write_text(f"{header}a,b,c,1,5,30,north,1\n", encoding="utf-8")
    for _ in range(2):
        report = run_batch(folder, "in.csv", url, table="survey")
    assert_message("\n".join(report.warnings), "доставки", "поддержки", "xmin_3")
    assert [row[:3] for row in execute(url, "table survey")] == [("a", "b", "c")]
    with raises(OutputError, "TableNameTooLong", 63, mask=[r"ledger_\d+"]):
        run_batch(folder, "in.csv", url, table="я" * 32)
    write_parquet(folder, note=["a\0b"])
    with raises(OutputError, "UnsupportedCharacter", "'note'", mask=[r"ledger_\d+"]):
        run_batch(folder, "in.parquet", url, table="notes")


@pytest.mark.integration
def test_a_long_number_in_json_passes_through_postgres(folder, url):
    query = """
    select 5.0 amount, 30 age, 'north' region, true member, '{"a": 12345678901234567.891}'::jsonb x
    """
    run_batch(folder, url, url, source={"query": query}, table="exact")
    assert execute(url, 'select "x.a" from exact') == [(Decimal("12345678901234567.891"),)]


def test_a_changed_name_never_takes_the_name_of_another_column():
    assert choose_names(["a" * 64, "a" * 63], "postgresql") == ["a" * 61 + "_1", "a" * 63]
    assert choose_names(["id", "ID", "id_2"], "sqlite") == ["id", "ID_2_2", "id_2"]


def test_far_and_zoned_times_keep_their_meaning_in_every_target(folder):
    write_parquet(
        folder,
        day=pa.array([0, 2**31 - 1, -735160], pa.date32()),
        at=pa.array([1751322600 * 10**6, -(2**63) + 1, 2**58], pa.timestamp("us", "Europe/Berlin")),
    )
    far = [("infinity", "-infinity"), ("0044-03-15 BC", "11103-08-29 17:22:31.711744Z")]
    for target in ("out.csv", "out.jsonl"):
        assert not run_batch(folder, "in.parquet", target).warnings
    run_batch(folder, "in.parquet", "out.db", table="scored")
    rows = map(json.loads, (folder / "out.jsonl").read_text().splitlines())
    found = [(row["day"], row["at"]) for row in rows]
    assert found == [("1970-01-01", "2025-07-01T00:30:00+02:00"), *far]
    assert all(f'"{day}","{at}"' in (folder / "out.csv").read_text() for day, at in far)
    with closing(sqlite3.connect(folder / "out.db")) as connection:
        stored = connection.execute("select day, at from scored").fetchall()
    assert stored[:2] == [("1970-01-01", "2025-06-30 22:30:00.000000"), far[0]]


def test_avro_decimals_and_zones_are_kept(folder):
    cells = {"paid": Decimal("12345678901234567.891"), "at": datetime(2025, 7, 1, tzinfo=UTC)}
    types = {
        "paid": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 3},
        "at": {"type": "long", "logicalType": "timestamp-micros"},
    } | dict.fromkeys(INPUTS, ("boolean", "long", "double", "string"))
    fields = json.loads(json.dumps([{"name": name, "type": kind} for name, kind in types.items()]))
    with (folder / "in.avro").open("wb") as file:
        fastavro.writer(file, {"type": "record", "name": "a", "fields": fields}, [cells | INPUTS])
    run_batch(folder, "in.avro")
    assert pq.read_table(folder / "out.parquet", columns=list(cells)).to_pylist() == [cells]


@pytest.mark.parametrize(
    ("known", "cells", "restored"),
    [
        (["1", "02"], ["1.0", "2", "1.5", None], ["1", "2", "1.5", None]),
        (["1.0", "2.0", "2"], ["1", "2", "2.0"], ["1.0", "2", "2.0"]),
        (["True", "False"], [True, False], ["True", "False"]),
    ],
)
def test_a_category_is_recognized_in_another_spelling(known, cells, restored):
    restorer = CellRestorer(Column(name="code", type="string"), known, None)
    assert restorer.restore(pa.chunked_array([cells]), ()).to_pylist() == restored
