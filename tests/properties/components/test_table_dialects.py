"""A table is parsed identically in every file dialect."""

import bz2
import csv
import gzip
import io
import lzma
import random
import zipfile
from datetime import datetime, timedelta

import pytest
from sluice_components.table.convert import convert_column
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.table.read import read_table
from sluice_package.schema import ColumnType

TYPES = {
    "customer": "integer",
    "joined": "timestamp",
    "income": "float",
    "visits": "integer",
    "town": "string",
    "left": "boolean",
}
FIRST_DAY = datetime(2023, 1, 1)  # noqa: DTZ001 - tables have no time zones
TOWNS = ["Ulm", "Bad Tölz", 'The "Hill"', "Köln, Süd", "Aix;Nord", "two\nlines", "A|B"]


def rows(dice):
    for number in range(80):
        yield {
            "customer": 2**60 + number,
            "joined": FIRST_DAY + timedelta(days=dice.randrange(700)),
            "income": None if dice.random() < 0.1 else round(dice.uniform(-5e3, 2e6), 2),
            "visits": dice.randrange(40),
            "town": None if dice.random() < 0.1 else dice.choice(TOWNS),
            "left": dice.random() < 0.4,
        }


def spell(cell, dialect, dice):
    if cell is None:
        return dialect["missing"]
    if isinstance(cell, bool):
        return dialect["words"][cell]
    if isinstance(cell, float):
        text = f"{cell:,.2f}" if dialect["grouped"] else f"{cell:.2f}"
        text = text.translate(str.maketrans(",.", ".,")) if dialect["decimal"] == "," else text
        return f"{dialect['currency']}{text}"
    if isinstance(cell, datetime):
        return cell.strftime(dialect["dates"])
    return f" {cell} " if dialect["blanks"] and dice.random() < 0.3 else str(cell)


def save(folder, table, dice):
    """Save the table in a random dialect, and return the dialect and the lines of the text."""
    dialect = {
        "separator": dice.choice([",", ";", "\t", "|"]),
        "encoding": dice.choice(["utf-8", "utf-8-sig", "utf-16", "cp1252"]),
        "decimal": dice.choice([".", ","]),
        "grouped": dice.random() < 0.5,
        "currency": dice.choice(["", "", "€ "]),
        "dates": dice.choice(["%Y-%m-%d", "%d.%m.%Y", "%m/%d/%Y", "%d/%m/%y", "%d %b %Y"]),
        "words": dice.choice([("no", "yes"), ("False", "True"), ("N", "Y")]),
        "missing": dice.choice(["", "NA", "?", "-", "n/a"]),
        "blanks": dice.random() < 0.5,
    }
    text = io.StringIO(newline="")
    text.write(dice.choice(["", "", "Customers of May\n", f"sep={dialect['separator']}\n"]))
    writer = csv.writer(
        text,
        delimiter=dialect["separator"],
        quoting=dice.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
        lineterminator=dice.choice(["\n", "\r\n"]),
    )
    writer.writerow(table[0])
    for row in table:
        writer.writerow([spell(cell, dialect, dice) for cell in row.values()])
        text.write(dice.choice([""] * 20 + ["\n", "   \n"]))
    content = text.getvalue()
    pack = dice.choice([bytes, bytes, gzip.compress, bz2.compress, lzma.compress, zipped])
    (folder / "table").write_bytes(pack(content.encode(dialect["encoding"])))
    return dialect, content.splitlines()


def zipped(content):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("table.csv", content)
    return packed.getvalue()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_a_table_reads_the_same_in_every_dialect(tmp_path, seed):
    dice = random.Random(seed)
    table = list(rows(dice))
    dialect, lines = save(tmp_path, table, dice)
    file = TableFile.from_path(tmp_path / "table")
    encoding = None if dialect["encoding"].startswith("utf-8") else dialect["encoding"]

    found = profile_table([file], TableFormat(encoding=encoding))

    assert {column.name: column.type.value for column in found.columns} == TYPES, dialect
    assert found.doubts == ()
    read = read_table([file], found.format, list(TYPES))
    for name, kind in TYPES.items():
        values = convert_column(read.table[name], ColumnType(kind), name, found.format).values
        assert values.to_pylist() == [row[name] for row in table], dialect
    assert str(table[-1]["customer"]) in lines[read.line[-1] - 1], dialect
