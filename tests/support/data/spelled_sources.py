"""Generates tables whose values are spelled in the ways of many programs and countries."""

import csv
import json
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from random import Random

from sluice_components.project.config import Project

SWAP = str.maketrans(",.", ".,")
START = datetime(2024, 1, 1, tzinfo=UTC)
PATTERNS = (
    "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%d %H:%M:%S UTC", "%Y/%m/%d %H:%M", "%Y%m%d",
    "%d.%m.%Y %H:%M", "%d/%m/%y", "%m/%d/%Y %I:%M %p", "%d-%b-%y", "%B %d, %Y", "%d %B %Y %H.%M",
    "%d-%m-%Y %H:%M:%S.%f", "%b %d %Y %H:%M:%S GMT",
)  # fmt: skip
WRITERS = {
    "float": [
        lambda n: n / 8,
        lambda n: f"{n * 1.37:,.2f}",
        lambda n: f"{n * 1.37:,.2f} €".translate(SWAP),
        lambda n: f"{n / 1000:.3f}".translate(SWAP) if n % 2 else "0,5",
        lambda n: f"(${n:,.2f})" if n % 2 else f"${n:,}",
        lambda n: f"{n / 100}%",
        lambda n: f"{n * 1.37:,.1f}".replace(",", "\u202f"),
        lambda n: f" {n:e} ",
    ],
    "integer": [int, str, "{:06}".format, "{}.0".format, lambda n: f"{n * 331:,}"],
    "boolean": [
        lambda n, pair=pair: pair[n % 2]
        for pair in (("Yes", "No"), ("t", "f"), ("WAHR", "FALSCH"), (True, False), ("1.0", "0.0"))
    ],
    "string": [
        lambda n, words=words: words[n % len(words)]
        for words in (
            (" north", "south "), ("00501", "10115", "07030"), ("01", "002", "30"), (1, 2, 3),
            ("1.50", "2.25"), ("TRUE", "FALSE"), ("Zürich", "東京"),
        )
    ],
    "timestamp": [
        *(lambda n, pattern=pattern: to_time(n).strftime(pattern) for pattern in PATTERNS),
        *(lambda n, unit=unit: int(to_time(n).timestamp()) * 10**unit for unit in (0, 3, 6, 9)),
        lambda n: to_time(n).timestamp() + 0.25,
        lambda n: to_time(n).astimezone(timezone(timedelta(hours=5.5))).isoformat(),
    ],
}  # fmt: skip
MARKERS = ("", " ", "NA", "?", "-999")


def to_time(number: int) -> datetime:
    return START + timedelta(minutes=53 * number)


def write_source(folder: Path, seed: int, rows: int = 60) -> Project:
    """Write a table with every spelling: JSON Lines for every third seed, and otherwise CSV."""
    dice, is_json = Random(seed), seed % 3 == 2
    columns, schema = {}, [{"name": "y", "type": "float"}]
    for kind, writers in WRITERS.items():
        for number, write in enumerate(writers):
            name, gap = f"{kind}.c{number}", None if is_json else dice.choice(MARKERS)
            share = dice.choice((0, 0.2))
            columns[name] = [
                gap if dice.random() < share else write(dice.randrange(1, 9999))
                for _ in range(rows)
            ]
            schema.append({"name": name, "type": kind, "nullable": bool(share)})
    records = [
        {name: cells[row] for name, cells in columns.items()} | {"y": dice.gauss(0, 1)}
        for row in range(rows)
    ]
    source = {"path": "rows.jsonl" if is_json else "rows.csv", "missing": MARKERS}
    source["timezone"] = dice.choice((None, "America/Los_Angeles", "Asia/Tokyo", "Europe/Berlin"))
    if is_json:
        (folder / "rows.jsonl").write_text("\n".join(json.dumps(nest(one)) for one in records))
    else:
        source["separator"] = dice.choice(",;\t")
        with (folder / "rows.csv").open("w", newline="", encoding="utf-8-sig") as file:
            header = [dice.choice(("", " ")) + name for name in records[0]]
            csv.writer(file, delimiter=source["separator"]).writerows(
                [header, *map(dict.values, records)]
            )

    def select(*kinds):
        return [name for name in columns if name.startswith(kinds)]

    return Project.model_validate(
        {
            "name": "loans",
            "source": source,
            "schema": schema,
            "target": {"column": "y"},
            "features": {
                "numeric": select("float", "integer", "boolean"),
                "categorical": select("string"),
                "dates": select("timestamp"),
            },
            "split": {"method": "random", "holdout": 0.25},
            "estimator": {"class": "sklearn.linear_model.Ridge"},
        }
    )


def nest(record):
    """Turn `a.b` into an object, and omit the missing fields."""
    nested = {}
    for name, value in record.items():
        outer, _, inner = name.rpartition(".")
        if value is not None:
            (nested.setdefault(outer, {}) if outer else nested)[inner] = value
    return nested
