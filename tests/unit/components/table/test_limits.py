"""Oversized and malformed files are read or refused before they use up time or memory."""

import gzip
import io
import json
import tracemalloc
import zipfile

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.table.read import find_columns, read_table
from sluice_components.table.stream import iter_pieces
from support.data.workbooks import workbook
from support.messages import raises

MOST_COLUMNS = 5120
DETECTED = TableFormat()
WIDE = [f"gene{number}" for number in range(MOST_COLUMNS + 1)]
SYNC = b"0123456789abcdef"


def in_memory(content: bytes | str, limit: int | None = None) -> TableFile:
    data = content.encode() if isinstance(content, str) else content
    return TableFile(name="table", open=lambda: io.BytesIO(data), size=len(data), limit=limit)


def load(file: TableFile) -> dict[str, list]:
    names = [name for name in find_columns(file, DETECTED) if name]
    return read_table([file], DETECTED, names).table.to_pydict()


def json_lines(records) -> str:
    return "".join(json.dumps(record) + "\n" for record in records)


def avro(types: dict, records=(), codec: str = "null") -> bytes:
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    packed, schema = io.BytesIO(), {"type": "record", "name": "row", "fields": fields}
    fastavro.writer(packed, schema, records, codec=codec, sync_marker=SYNC)
    return packed.getvalue()


def avro_block(count: int, content: bytes, size: int | None = None) -> bytes:
    packed = io.BytesIO()
    for number in (count, size or len(content)):
        fastavro.schemaless_writer(packed, "long", number)
    return packed.getvalue() + content + SYNC


def parquet(names) -> bytes:
    packed = io.BytesIO()
    pq.write_table(pa.table(dict.fromkeys(names, pa.array([1]))), packed)
    return packed.getvalue()


def test_a_stray_cell_that_spans_gigabytes_is_refused():
    far = '<row r="900000"><c r="CC900000"><v>1</v></c></row>'

    with raises(SourceError, "SizeLimitExceeded", "'Sheet1'", mask=[r"[\d.]+ KiB"]):
        load(in_memory(workbook([["age", "ill"], [31, "no"]], last=far)))


def test_a_stray_cell_in_the_last_column_does_not_widen_the_table():
    far = '<row r="4"><c r="A4"><v>50</v></c><c r="XFD4"><v>1</v></c></row>'
    file = in_memory(workbook([["age", "ill"], [31, "no"], [45, "yes"]], last=far))

    assert find_columns(file, DETECTED) == ("age", "ill", "")
    assert load(file) == {"age": [31, 45, 50], "ill": ["no", "yes", None]}


def test_a_table_away_from_the_corner_keeps_its_lines_and_positions():
    rows = '<row r="5"><c r="C5"><v>7</v></c></row><row r="9"><c r="C9"><v>8</v></c></row>'
    stated = TableFormat(header=("a", "b", "c"))

    found = read_table([in_memory(workbook([], last=rows))], stated, ["c"])

    assert (found.table["c"].to_pylist(), found.line.tolist()) == ([7, 8], [5, 9])


@pytest.mark.slow
def test_a_shared_string_that_expands_to_gigabytes_is_refused():
    rows = '<row><c t="s"><v>0</v></c><c t="s"><v>0</v></c></row>' * 500
    book = workbook([["note", "copy"]], last=rows, shared="z" * 2**21)

    with raises(SourceError, "SizeLimitExceeded", "'Sheet1'", mask=[r"file of [\d.]+ MiB"]):
        load(in_memory(book))


@pytest.mark.slow
def test_a_stray_cell_in_an_opendocument_sheet_is_refused():
    cell = '<table:table-cell office:value-type="float" office:value="1"{}/>'
    full = cell.format(' table:number-columns-repeated="90"')
    rows = (
        f"<table:table-row>{full}</table:table-row>"
        '<table:table-row table:number-rows-repeated="1000000"><table:table-cell/>'
        f"</table:table-row><table:table-row>{cell.format('')}</table:table-row>"
    )
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr("content.xml", f'<table:table table:name="a">{rows}</table:table>')

    with raises(SourceError, "SizeLimitExceeded", "table: ", mask=[r"file of [\d.]+ \w+"]):
        load(in_memory(packed.getvalue()))


@pytest.mark.parametrize("codec", ["deflate", "bzip2", "xz", "snappy", "zstandard"])
def test_an_avro_block_is_refused_without_being_decompressed(codec):
    size = 3 * 2**23
    file = in_memory(avro({"note": "string"}, [{"note": "a" * size}], codec), 2**21)

    tracemalloc.start()
    try:
        with pytest.raises(SourceError, match="max_unpacked"):
            load(file)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert peak < 0.75 * size  # the xz decoder takes 12 MiB
    assert load(in_memory(avro({"age": "int"}, [{"age": 3}], codec))) == {"age": [3]}


@pytest.mark.parametrize(
    ("types", "block", "code"),
    [
        ({"a": "null"}, (2**50, b""), "SizeLimitExceeded"),
        ({"a": "null"}, (10**8, b""), "SizeLimitExceeded"),
        ({"a": "int"}, (1, b"\x02", 2**55), "CorruptFile"),
        ({"a": {"type": "array", "items": "null"}}, (1, b"\xfe" * 7 + b"\x01"), "InvalidRecord"),
        ({"a": ["null", "row"]}, (1, b"\x02" * 300_000 + b"\x00"), "NestingTooDeep"),
    ],
    ids=["records", "memory", "block size", "array length", "depth"],
)
def test_counts_in_an_avro_file_are_not_trusted(types, block, code):
    with raises(SourceError, code, "table: ", mask=[r"only \d+ B"]):
        load(in_memory(avro(types) + avro_block(*block)))


def test_a_recursive_avro_schema_is_read():
    records = [{"age": 3, "parent": {"age": 30, "parent": None}}]

    table = load(in_memory(avro({"age": "int", "parent": ["null", "row"]}, records)))

    assert (table["age"], table["parent.age"]) == ([3], [30])


@pytest.mark.parametrize(
    "write",
    [
        lambda: ",".join(WIDE) + "\n" + ",".join("1" * len(WIDE)) + "\n",
        lambda: json_lines([dict.fromkeys(WIDE, 1)] * 2),
        lambda: workbook([WIDE, [1] * len(WIDE)]),
        lambda: avro(dict.fromkeys(WIDE, "int")),
        lambda: parquet(WIDE),
    ],
    ids=["csv", "json", "workbook", "avro", "parquet"],
)
def test_a_wide_table_is_neither_profiled_nor_streamed(write):
    file = in_memory(write())

    with raises(SourceError, "TooManyColumns", "table: ", f"{MOST_COLUMNS:,}"):
        profile_table([file], DETECTED)
    with pytest.raises(SourceError, match=f"{MOST_COLUMNS:,}"):
        next(iter_pieces(file, DETECTED, []))


def test_some_columns_of_a_wide_table_can_be_read():
    names = [f"{name:_<60}" for name in WIDE]
    file = in_memory(",".join(names) + "\n" + ",".join(map(str, range(len(names)))) + "\n")

    found = read_table([file], DETECTED, names[-1:]).table

    assert found[0].to_pylist() == [str(MOST_COLUMNS)]


def test_empty_columns_that_a_spreadsheet_saved_do_not_count():
    lines = (line + "," * 6000 + "\n" for line in ("age,ill", "31,no", "45,yes"))

    assert len(profile_table([in_memory("".join(lines))], DETECTED).columns) == 2


def test_an_endless_first_line_is_refused():
    with raises(SourceError, "RowTooLong", "2 MiB"):
        load(in_memory("name," * 500_000))


def test_ids_as_json_keys_are_refused_with_their_field():
    records = ({"age": 3, "visits": {f"user{number}": 1}} for number in range(6000))

    with raises(SourceError, "TooManyColumns", "'visits'"):
        load(in_memory(json_lines(records)))


@pytest.mark.slow
def test_json_keys_are_counted_over_all_chunks():
    records = ({f"day{number // 3}": 1} for number in range(16_000))

    with raises(SourceError, "TooManyColumns", "table: "):
        all(iter_pieces(in_memory(json_lines(records)), DETECTED, []))


def test_a_huge_and_nearly_empty_json_table_is_refused():
    records = [{f"tag{number % 5000}": 1} for number in range(11_000)]

    with raises(SourceError, "TooManyColumns", "11,000", "5,000"):
        load(in_memory(json.dumps(records)))


@pytest.mark.parametrize(
    "document",
    [[{"a": 1}, {"b": "x"}, {"b": None, "a": 3}], {"a": {"0": 1, "2": 3}, "b": {"1": "x"}}],
    ids=["records", "columns"],
)
def test_absent_json_fields_are_missing_values(document):
    table = load(in_memory(json.dumps(document)))

    assert set(zip(table["a"], table["b"], strict=True)) == {(1, None), (None, "x"), (3, None)}


@pytest.mark.slow
def test_compressed_json_is_measured_before_it_is_parsed():
    file = in_memory(gzip.compress(b"[" + b"{}," * 12_000_000 + b"{}]", 1))

    with raises(SourceError, "SizeLimitExceeded", "max_unpacked", mask=[r"only [\d.]+ KiB"]):
        load(file)


@pytest.mark.parametrize("layout", ["{0}\n{0}\n", "[{0}, {0}]"], ids=["lines", "list"])
def test_a_cut_emoji_becomes_a_replacement_character(layout):
    file = in_memory(layout.format('{"bio\\udc00": "hi \\ud83c"}'))
    expected = {"bio\ufffd": ["hi \ufffd"] * 2}

    assert load(file) == next(iter_pieces(file, DETECTED, [])).to_pydict() == expected


@pytest.mark.parametrize("layout", ["{}\n{}\n", "[{},\n{}]"], ids=["lines", "list"])
def test_a_number_of_thousands_of_digits_is_refused_with_its_line(layout):
    file = in_memory(layout.format('{"id": 1}', '{"id": ' + "7" * 6000 + "}"))

    with pytest.raises(SourceError, match=r"table:2: .* digits"):
        load(file)
    with pytest.raises(SourceError, match=r"table(:2:|: record 2)"):
        next(iter_pieces(file, DETECTED, []))
