"""Another spelling, type, order or file format of the same rows changes no verdict."""

from dataclasses import asdict

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
import sluice
from sluice.services.labels.outcome_files import read_labels
from sluice_ledger.queries import PairedOutcomesQuery
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.data.workbooks import workbook
from support.ledger.outcomes import paired_errors, paired_outcomes
from support.ledger.pair_log import CANDIDATE, STABLE, paired

pytestmark = pytest.mark.filterwarnings("ignore::sluice.errors.SluiceWarning")
KINDS, ROLES = ("two", "rare", "many", "scores", "amounts"), ("y", "old", "new")
SEEDS, VARIANTS, ROWS = range(3), 6, 2_000
NAMES = np.array(["bronze", "silver", "gold", "café"])
TRUTHS = [("no", "yes"), ("FALSE", "TRUE"), ("0.0", "1.0"), (" 0", " 1"), ("Falsch", "Wahr")]
AMOUNTS = [
    "{:.2f}".format,
    "${:,.2f}".format,
    "{:.8e}".format,
    lambda one: f"{one:,.2f}".replace(",", " ").replace(".", ","),
    lambda one: f"{one:,.2f} USD".translate(str.maketrans(",.", ".,")),
]
SCORES = ["{:.4f}".format, "{:.2%}".format, lambda one: f"{one:.4f}".replace(".", ",")]
TIMES = ["%Y-%m-%d %H:%M", "%d.%m.%Y %H:%M", "%Y-%m-%dT%H:%M:00+09:00", "%F %T.000 Asia/Tokyo"]


def draw_rows(kind, seed):
    """Return a candidate that is equal, near the margin or clearly worse, as the seed decides."""
    rng = np.random.default_rng([KINDS.index(kind), seed])
    signal = rng.normal(0, 2, ROWS)
    values = [signal + rng.logistic(0, one, ROWS) for one in (0.7, 0.1, (0.1, 0.35, 2)[seed % 3])]
    if kind == "amounts":
        values = [(2_000 + 150 * one).round(2) for one in values]
    elif kind == "scores":
        values = [1 * (values[0] > 0), *((1 / (1 + np.exp(-one))).round(4) for one in values[1:])]
    else:
        edges = {"two": [0], "rare": [3.3], "many": [-2, 0, 2]}[kind]
        values = [np.searchsorted(edges, one) for one in values]
    columns = [NAMES[one] for one in values] if kind == "many" else values
    hours = pd.to_timedelta(rng.integers(0, 28 * 24, ROWS), "h")
    rows = pd.DataFrame(dict(zip(ROLES, columns, strict=True)))
    return rows.assign(date=pd.Timestamp("2026-03-01") + hours)


def choose(rng, options):
    return options[rng.integers(len(options))]


def list_forms(rng, kind, cells):
    """Return functions that give a column another spelling or type."""
    if cells.name == "date":
        days = (cells - pd.Timestamp("1899-12-30")) / pd.Timedelta(days=1)
        seconds = cells.astype("datetime64[s]").astype(int)
        return [lambda: days, lambda: seconds, lambda: cells.dt.strftime(choose(rng, TIMES))]
    if kind == "many":
        return [
            cells.str.upper,
            lambda: cells.mask(rng.random(len(cells)) < 0.4, cells.str.title()),
            lambda: " " + cells.str.normalize("NFD"),
            lambda: cells.astype("category"),
        ]
    if cells.dtype.kind == "f":
        texts = AMOUNTS if kind == "amounts" else SCORES
        return [lambda: cells.astype("float32"), *[lambda: cells.map(choose(rng, texts))] * 3]
    return [
        lambda: cells.astype(choose(rng, ["bool", "float32", "Int8", "category", "str"])),
        lambda: cells.map(dict(enumerate(choose(rng, TRUTHS)))),
    ]


def vary(rng, kind, rows):
    forms = {
        name: choose(rng, [one.copy, *list_forms(rng, kind, one)])() for name, one in rows.items()
    }
    return pd.DataFrame(forms).iloc[rng.permutation(len(rows)), rng.permutation(len(forms))]


def store(rng, rows, folder):
    """Return the rows in a file or in memory, possibly with a header in capitals."""
    rows = rows.rename(columns=choose(rng, [str, str.upper])).reset_index(drop=True)
    path = (
        folder
        / f"{rng.integers(10**9)}.{choose(rng, ['csv', 'csv.gz', 'parquet', 'jsonl', 'xlsx'])}"
    )
    if path.suffix == ".parquet":
        rows.to_parquet(path)
    elif path.suffix == ".jsonl":
        rows.to_json(path, orient="records", lines=True, date_format="iso", double_precision=15)
    elif path.suffix == ".xlsx":
        cells = rows.astype(dict.fromkeys(rows.select_dtypes(["datetime", "bool"]), str))
        path.write_bytes(workbook([list(rows), *cells.astype(object).to_numpy().tolist()]))
    else:
        rows.to_csv(path, sep=choose(rng, ",;\t"), index=False)
    return path, rows


def summarize(data):
    found = sluice.compare(data, label="y", stable="old", candidate="new")
    days = [(one.day, one.labels) for one in found.days]
    verdicts = found.verdict, found.objective, days, [one.verdict for one in found.gates]
    return verdicts, [value for one in found.metrics.values() for value in one.values()]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
def test_a_comparison_depends_only_on_the_rows(tmp_path, kind, seed):
    rng, rows = np.random.default_rng([seed, KINDS.index(kind)]), draw_rows(kind, seed)
    verdicts, metrics = summarize(rows)

    for _ in range(VARIANTS):
        path, frame = store(rng, vary(rng, kind, rows), tmp_path)
        data = choose(rng, [path, path, path, frame, pa.table(frame)])

        assert summarize(data) == (verdicts, pytest.approx(metrics, rel=1e-4)), (path, frame)


def upload(path, kind, rows):
    """Return what the paired gates would count after this file of labels."""
    classes = {"amounts": (), "many": tuple(NAMES.tolist())}.get(kind, ("0", "1"))
    with SqliteLedger(path.with_name(f"{path.name}.db")) as ledger:
        ledger.declare_targets(
            Target(deployment="churn", revision=one, classes=classes, are_texts=kind == "many")
            for one in (STABLE, CANDIDATE)
        )
        pairs = zip(rows.request_id, rows.old.astype(str), rows.new.astype(str), strict=True)
        ledger.append_predictions(one for pair in pairs for one in paired(*pair))
        ledger.append_labels(one.record for one in read_labels(path, None, correct=False)[0])
        if kind != "amounts":
            return asdict(paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)) | {"cursor": 0}
        query = PairedOutcomesQuery(
            deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=0
        )
        sums = paired_errors(ledger, query).sums
        return sums.stable.total, sums.candidate.total


@pytest.mark.parametrize("kind", ["two", "many", "amounts"])
def test_the_evidence_in_the_ledger_depends_only_on_the_rows(tmp_path, kind):
    rng, rows = np.random.default_rng(5), draw_rows(kind, 1)[:100]
    rows = rows.assign(request_id=[f"r{at}" for at in rows.index])
    rows.rename(columns={"y": "label"}).to_csv(plain := tmp_path / "plain.csv")
    expected = upload(plain, kind, rows)

    for _ in range(VARIANTS):
        labels = vary(rng, kind, rows[["y"]]).rename(columns={"y": "label"})
        path, frame = store(rng, labels.assign(request_id=rows.request_id), tmp_path)

        assert upload(path, kind, rows) == pytest.approx(expected, rel=1e-4), (path, frame)
