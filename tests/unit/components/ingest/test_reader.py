import gzip
import zipfile
from pathlib import Path

import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest import kinds
from sluice_components.ingest.open_source import column_names, read_source
from sluice_components.project.source import Source, SourceKind
from support.data.tables import csv_file, parquet_file
from support.messages import assert_message, raises

ROWS = ("age,plan,town", "30,basic,Ulm", "41,family,Bonn")


def read(folder, path, *columns, **more):
    return read_source(folder, Source(path=path, **more), columns).table.to_pydict()


def test_only_the_requested_columns_are_read_in_the_requested_order(tmp_path):
    csv_file(tmp_path, "a.csv", *ROWS)

    found = read(tmp_path, "a.csv", "town", "age")

    assert list(found.items()) == [("town", ["Ulm", "Bonn"]), ("age", ["30", "41"])]


def test_compressed_csv_reads_like_plain_csv(tmp_path):
    plain = csv_file(tmp_path, "a.csv", *ROWS).read_bytes()
    (tmp_path / "a.csv.gz").write_bytes(gzip.compress(plain))
    with zipfile.ZipFile(tmp_path / "a.csv.zip", "w") as archive:
        archive.writestr("whatever.csv", plain)

    expected = read(tmp_path, "a.csv", "age", "plan")

    assert read(tmp_path, "a.csv.gz", "age", "plan") == expected
    assert read(tmp_path, "a.csv.zip", "age", "plan") == expected


def test_parquet_keeps_its_types(tmp_path):
    parquet_file(tmp_path, "a.parquet", age=[30, 41], plan=["basic", None])

    assert read(tmp_path, "a.parquet", "age", "plan") == {"age": [30, 41], "plan": ["basic", None]}


def test_an_explicit_format_overrides_the_suffix(tmp_path):
    csv_file(tmp_path, "a.data", *ROWS)

    assert read(tmp_path, "a.data", "age", format="csv") == {"age": ["30", "41"]}


def test_only_the_configured_markers_are_missing_values(tmp_path):
    csv_file(tmp_path, "a.csv", "id,country", "1,NA", "2,", '3,""', "4,DE", "5,-")

    assert read(tmp_path, "a.csv", "country")["country"] == [None, None, None, "DE", "-"]
    kept = read(tmp_path, "a.csv", "country", missing=("", "-"))
    assert kept["country"] == ["NA", None, None, "DE", None]
    assert read(tmp_path, "a.csv", "country", missing=("-",)) == kept


def test_quoted_fields_may_contain_separators_and_line_breaks(tmp_path):
    csv_file(tmp_path, "a.csv", "note,age", '"one, two\nthree",7')

    assert read(tmp_path, "a.csv", "note", "age") == {"note": ["one, two\nthree"], "age": ["7"]}


def test_a_byte_order_mark_is_not_part_of_the_first_name(tmp_path):
    (tmp_path / "a.csv").write_bytes(b"\xef\xbb\xbfage\n7\n")

    assert column_names(tmp_path, Source(path="a.csv")) == ("age",)


def refused(folder, path, *columns, code, **more):
    with pytest.raises(SourceError) as error:
        read(folder, path, *columns, **more)
    assert error.value.code == code
    message = str(error.value)
    assert message.startswith(str(folder / path))
    return message


def test_a_missing_file_is_reported(tmp_path):
    assert_message(refused(tmp_path, "a.csv", "age", code="FileNotFound"))


@pytest.mark.parametrize("name", ["a.csv", "a.parquet", "a.csv.gz", "a.csv.zip"])
def test_an_empty_file_is_refused(tmp_path, name):
    (tmp_path / name).touch()

    assert_message(refused(tmp_path, name, "age", code="EmptyFile"))


@pytest.mark.parametrize("name", ["a.csv", "a.parquet"])
def test_a_file_without_rows_is_refused(tmp_path, name):
    csv_file(tmp_path, "a.csv", "age")
    parquet_file(tmp_path, "a.parquet", age=[])

    assert_message(refused(tmp_path, name, "age", code="NoRows"))


def test_a_file_of_blank_lines_is_refused(tmp_path):
    csv_file(tmp_path, "a.csv", "", "")

    assert_message(refused(tmp_path, "a.csv", "age", code="EmptyFile"))


def test_a_corrupt_parquet_file_is_refused(tmp_path):
    file = parquet_file(tmp_path, "a.parquet", age=list(range(1000)))
    whole = file.read_bytes()
    file.write_bytes(whole[: len(whole) // 2])

    assert_message(refused(tmp_path, "a.parquet", "age", code="CorruptFile"), "Parquet")


def test_a_parquet_file_with_damaged_pages_is_refused(tmp_path):
    file = parquet_file(tmp_path, "a.parquet", age=list(range(1000)))
    whole = bytearray(file.read_bytes())
    whole[4:200] = bytes(196)
    file.write_bytes(whole)

    assert_message(refused(tmp_path, "a.parquet", "age", code="CorruptFile"), "Parquet")


def test_the_format_is_detected_from_the_content_unless_it_is_specified(tmp_path):
    csv_file(tmp_path, "a.parquet", *ROWS)

    assert read(tmp_path, "a.parquet", "age") == {"age": ["30", "41"]}
    message = refused(tmp_path, "a.parquet", "age", code="CorruptFile", format="parquet")
    assert_message(message, "Parquet")


def test_a_folder_or_a_pattern_is_read_as_one_table(tmp_path):
    csv_file(tmp_path, "days/2.csv", "age,plan", "41,family")
    csv_file(tmp_path, "days/1.csv", "age,plan", "30,basic")
    csv_file(tmp_path, "days/.hidden", "x")

    assert read(tmp_path, "days", "age", format="csv") == {"age": ["30", "41"]}
    assert read(tmp_path, "days/*.csv", "age") == {"age": ["30", "41"]}
    assert read(tmp_path, "days/2*.csv", "age") == {"age": ["41"]}
    assert_message(refused(tmp_path, "days/3*.csv", "age", code="FileNotFound"))


@pytest.mark.parametrize("name", ["a.csv.gz", "a.csv.zip"])
def test_a_plain_file_with_an_archive_suffix_is_still_read(tmp_path, name):
    csv_file(tmp_path, name, *ROWS)

    assert read(tmp_path, name, "age") == {"age": ["30", "41"]}


def test_an_archive_of_two_files_is_refused(tmp_path):
    with zipfile.ZipFile(tmp_path / "a.csv.zip", "w") as archive:
        archive.writestr("a.csv", "age\n1\n")
        archive.writestr("b.csv", "age\n2\n")

    assert_message(refused(tmp_path, "a.csv.zip", "age", code="AmbiguousArchive"), " 2")


def test_a_row_with_too_many_fields_is_reported_with_its_line(tmp_path):
    csv_file(tmp_path, "a.csv", *ROWS, "1,2,3,4")

    message = refused(tmp_path, "a.csv", "age", code="FieldCountMismatch")

    assert_message(message, "a.csv:4: ", " 4", " 3", "'1,2,3,4'")


def test_another_encoding_is_not_guessed(tmp_path):
    (tmp_path / "a.csv").write_bytes(b"town\n" + "Москва".encode("cp1251"))

    with pytest.raises(SourceError, match=r"a\.csv:2: .*encoding"):
        read(tmp_path, "a.csv", "town")


@pytest.mark.parametrize("name", ["a.csv", "a.parquet"])
def test_an_unknown_column_is_reported_with_the_closest_match(tmp_path, name):
    csv_file(tmp_path, "a.csv", *ROWS)
    parquet_file(tmp_path, "a.parquet", age=[1], plan=["x"], town=["y"])

    assert_message(refused(tmp_path, name, "age", "pln", code="UnknownColumn"), "'pln'", "'plan'")
    assert_message(refused(tmp_path, name, "zip", code="UnknownColumn"), "'zip'", "age, plan, town")


def test_another_separator_is_recognised(tmp_path):
    csv_file(tmp_path, "a.csv", "age;plan", "30;basic")

    assert read(tmp_path, "a.csv", "plan") == {"plan": ["basic"]}
    assert read(tmp_path, "a.csv", "plan", separator=";") == {"plan": ["basic"]}
    message = refused(tmp_path, "a.csv", "plan", code="UnknownColumn", separator="|")
    assert_message(message, "'age;plan'")


def test_a_duplicate_column_in_the_header_is_refused(tmp_path):
    csv_file(tmp_path, "a.csv", "age,age", "1,2")

    assert_message(refused(tmp_path, "a.csv", "age", code="DuplicateColumn"), "'age'")


def repeated(folder, name, rows):
    text = b"age,plan\n" + b"30,basic\n" * rows
    if name.endswith(".zip"):
        with zipfile.ZipFile(folder / name, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("whatever.csv", text)
    else:
        (folder / name).write_bytes(gzip.compress(text))


@pytest.mark.parametrize("name", ["a.csv.gz", "a.csv.zip"])
def test_an_oversized_archive_is_refused_with_its_name_size_and_setting(tmp_path, name):
    repeated(tmp_path, name, rows=50_000)
    names = (tmp_path / name, "439 KiB", "97.7 KiB", "`max_unpacked: 879KiB`")
    with raises(SourceError, "SizeLimitExceeded", *names):
        read(tmp_path, name, "age", max_unpacked="100KB")
    assert len(read(tmp_path, name, "age", max_unpacked="879KiB")["age"]) == 50_000


def test_a_highly_compressed_table_is_refused_by_its_unpacked_size(tmp_path):
    parquet_file(tmp_path, "a.parquet", age=[1] * 100_000)
    with raises(SourceError, "SizeLimitExceeded", "781 KiB"):
        read(tmp_path, "a.parquet", "age", max_unpacked="500KB")


def test_an_archive_that_understates_its_size_is_read_no_further_than_its_limit(tmp_path):
    whole = gzip.compress(b"age\n" + b"30\n" * 100_000)
    (tmp_path / "a.csv.gz").write_bytes(whole + gzip.compress(b"31\n"))  # size field: 3 bytes
    with raises(SourceError, "SizeLimitExceeded", "97.7 KiB", mask=[r"[\d.]+ ?[KM]iB"]):
        read(tmp_path, "a.csv.gz", "age", max_unpacked="100KB")


def test_each_module_among_the_kinds_is_the_reader_of_a_source_kind():
    modules = sorted(Path(kinds.__file__).parent.glob("[a-z]*.py"))
    assert [one.stem for one in modules] == sorted(SourceKind)
    assert [one.name for one in modules if "\ndef list_table(" not in one.read_text()] == []
