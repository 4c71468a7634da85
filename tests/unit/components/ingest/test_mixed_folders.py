"""Folders whose files are not all alike: documentation, metadata, other formats, new columns."""

import io
import os
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import orc
from sluice_components.draft.infer import infer_project
from sluice_components.errors import SourceError, TargetError
from sluice_components.ingest.open_source import column_names, open_files, read_source
from sluice_components.project.source import Source
from support.messages import assert_message, raises

ROWS = "age,ill\n" + "".join(f"{20 + row % 7},{row % 2}\n" for row in range(20))
WIDER = "age,ill,town\n" + "".join(f"{20 + row % 7},{row % 2},Ulm\n" for row in range(20))


def write(folder, files):
    for name, content in files.items():
        (folder / name).write_text(content)


def list_names(folder, path="."):
    return [Path(file.name).name for file in open_files(folder, Source(path=path))]


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("README.md", "# Data\n\nExported daily.\n"),
        ("Readme.txt", ""),
        ("LICENSE", "Free to use.\n"),
        ("a.csv.sha256", "ab12  a.csv\n"),
        ("schema.json", '{"age": "int", "ill": "bool"}'),
        ("manifest.json", '{"files": [{"name": "a.csv", "age": 3}]}'),
        ("dataset-metadata.json", '["a.csv"]'),
    ],
)
def test_a_file_that_describes_the_table_is_skipped(tmp_path, name, content):
    write(tmp_path, {"a.csv": ROWS, name: content})
    assert list_names(tmp_path) == ["a.csv"]


def test_a_data_file_may_be_named_like_metadata(tmp_path):
    names = ["a.json", "manifest.csv", "manifest.json"]
    record = '[{"age": 3, "ill": 0}]'
    write(tmp_path, dict(zip(names, [record, ROWS, record], strict=True)))
    assert list_names(tmp_path) == names
    assert list_names(tmp_path, "m*.json") == ["manifest.json"]


def test_another_unrelated_file_is_named_as_the_cause(tmp_path):
    write(tmp_path, {"a.csv": ROWS, "stock.csv": "part,count\nbolt,3\n"})
    with raises(SourceError, "UnknownColumn", "stock.csv", "*.csv"):
        read_source(tmp_path, Source(path="."), ["age", "ill"])
    with raises(SourceError, "UnknownColumn", "stock.csv", "a.csv", "*.csv"):
        infer_project("ill", Source(path="."), tmp_path, "ill")


@pytest.mark.parametrize("narrow", ["a.csv", "c.csv"])
def test_init_reports_a_column_that_only_some_files_have(tmp_path, narrow):
    write(tmp_path, {narrow: ROWS, "b.csv": WIDER})
    draft = infer_project("ill", Source(path="."), tmp_path, "ill")
    assert_message(*(line for line in draft.findings if "town" in line), narrow)
    assert "# town " in draft.text
    assert "40 rows" in draft.findings[0]


@pytest.mark.parametrize("target", ["label", None])
def test_init_refuses_a_target_that_only_some_files_have(tmp_path, target):
    write(tmp_path, {"test.csv": ROWS, "train.csv": WIDER.replace("town", "label")})
    with raises(TargetError, "UnknownColumn", "test.csv", "'label'"):
        infer_project("ill", Source(path="."), tmp_path, target)


def test_a_name_that_is_not_utf8_is_refused_only_if_it_is_selected(tmp_path):
    name = os.fsdecode(b"caf\xe9.txt")
    write(tmp_path, {"a.csv": ROWS, name: ROWS})
    assert list_names(tmp_path, "*.csv") == ["a.csv"]
    with raises(SourceError, "InvalidFileName", r"caf\xe9.txt"):
        list_names(tmp_path)
    with raises(SourceError, "InvalidFileName", r"caf\xe9.txt"):
        list_names(tmp_path / name)


def test_an_orc_file_is_named_but_a_header_may_start_like_one(tmp_path):
    content = io.BytesIO()
    orc.write_table(pa.table({"age": [3]}), content)
    (tmp_path / "000000_0").write_bytes(content.getvalue())
    with raises(SourceError, "NotATable", "ORC", "Parquet"):
        column_names(tmp_path, Source(path="000000_0"))
    write(tmp_path, {"a.csv": "ORCID,kind\n1,ORC\n"})
    assert column_names(tmp_path, Source(path="a.csv")) == ("ORCID", "kind")
