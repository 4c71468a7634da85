"""Does an explanation name a planted fault first, and report nothing without one?

Two gradient-boosted models learn from separate rows of a public table. A fault then changes the
candidate's inputs or predictions on some of 6,000 other rows. A finding is right if its rows
overlap those of the fault by at least half (Jaccard), or lie in the fault and have half of its
loss. A unit change affects one category, as if one source sent other units, and harms only part of
it.

There are two runs without a fault: the two models as they are, and a candidate that is broken on
random rows. The part `rivals` needs `pip install sliceline pysubgroup`.
"""

import resource
import subprocess
import sys
import time
import warnings
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from real_tables import read_rdataset
from record import FOLDER, Claim, Options, Report, options, show
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sluice_judge.explain.search import LossRows, explain_loss

TABLES = {
    "diamonds": ("ggplot2", "diamonds", "cut"),
    "insurance": ("Ecdat", "HI", "whi"),
    "wages": ("AER", "CPS1988", "wage"),
    "crashes": ("DAAG", "nassCDS", "airbag"),
    "exams": ("mlmRev", "Chem97", "score"),
    "vietnam": ("Ecdat", "VietNamI", "married"),
}
FAULTS = ("category", "range", "pair", "class", "unit", "missing")
CONTROLS = ("equal", "even")
ROWS, TRAINING_ROWS = 6000, 6000
MIN_DAMAGE = 5.0
"""The normal score that the loss needs on the rows of a fault. Others are drawn again."""
Finder = Callable[[pd.DataFrame, Any, Any, Any], Any]
"""Given inputs, labels, predictions and losses, returns the rows of the first finding, or None."""


class Table:
    """A public table with two equally good models."""

    def __init__(self, package: str, item: str, target: str) -> None:
        rows = read_rdataset(FOLDER / "tables", package, item).sample(frac=1, random_state=0)
        rows = rows.drop(columns=["caseid", "abcat", "deploy"], errors="ignore")
        self.is_numeric = target in {"wage", "score"}
        y = rows.pop(target).to_numpy(float if self.is_numeric else str)
        self.texts = [name for name in rows if not pd.api.types.is_numeric_dtype(rows[name])]
        rows = rows.astype(dict.fromkeys(rows, float) | dict.fromkeys(self.texts, "category"))
        kind = HistGradientBoostingRegressor if self.is_numeric else HistGradientBoostingClassifier
        parts = (slice(at, at + TRAINING_ROWS) for at in (0, TRAINING_ROWS))
        self.models = [kind(max_iter=30, max_depth=4).fit(rows[one], y[one]) for one in parts]
        self.rows, self.y = rows[2 * TRAINING_ROWS :], y[2 * TRAINING_ROWS :]
        self.predictions = np.stack([one.predict(self.rows) for one in self.models])

    def compute_losses(self, y: Any, predictions: Any) -> Any:
        """Return squared errors, or 1 for a wrong class."""
        return np.square(predictions - y) if self.is_numeric else 1.0 * (predictions != y)

    def plant(self, fault: str, rng: np.random.Generator) -> tuple[Any, ...] | None:
        """Return inputs, labels, predictions, losses and the rows of a fault that does harm."""
        for _ in range(200):
            at = rng.choice(len(self.y), ROWS, replace=False)
            x, y, both = (
                self.rows.iloc[at].reset_index(drop=True),
                self.y[at],
                self.predictions[:, at],
            )
            inside = self._select(fault, x, y, rng)
            if fault not in CONTROLS and not 0.03 <= inside.mean() <= (
                0.6 if fault == "class" else 0.3
            ):
                continue
            number = rng.choice([name for name in x if name not in self.texts])
            if fault == "missing":
                x.loc[inside, number] = np.nan
            if fault == "unit":
                seen = x[inside].assign(**{number: x[number] * rng.choice([0.001, 1000])})
                both[1, inside] = self.models[1].predict(seen)
            else:
                is_wrong = inside & (rng.random(ROWS) < 0.7)
                both[1, is_wrong] = rng.permutation(y)[is_wrong]
            losses = self.compute_losses(y, both)
            extra = np.diff(losses[:, inside], axis=0)
            if fault in CONTROLS or extra.sum() > MIN_DAMAGE * np.linalg.norm(extra):
                return x, y, both[1], losses, inside
        return None

    def _select(self, fault: str, x: pd.DataFrame, y: Any, rng: np.random.Generator) -> Any:
        def choose_category() -> Any:
            column = x[rng.choice(self.texts)]
            return (column == rng.choice(column.unique())).to_numpy()

        def choose_range(share: float) -> Any:
            column = x[rng.choice([name for name in x if name not in self.texts])]
            low = rng.choice([0, rng.uniform(0, 1 - share), 1 - share])
            return column.between(*column.quantile([low, low + share])).to_numpy()

        shares = {"missing": rng.uniform(0.05, 0.2), "even": 0.2, "equal": 0.0}
        if fault in shares:
            return rng.random(ROWS) < shares[fault]
        if fault == "pair":
            return choose_category() & choose_range(0.35)
        if fault == "class":
            return (y == rng.choice(np.unique(y))) & (not self.is_numeric)
        return choose_range(rng.uniform(0.05, 0.2)) if fault == "range" else choose_category()


def find_with_sluice(x: pd.DataFrame, y: Any, predictions: Any, losses: Any) -> Any:
    """Evaluate the text of the first finding, so that its wording is checked too."""
    inputs = ((name, x[name].to_numpy()) for name in x.columns)
    rows = LossRows(losses=losses, measure="", inputs=inputs, labels=y, predictions=predictions)
    if not (findings := explain_loss(rows).findings):
        return None
    where = findings[0].where.replace(" = ", " == ").replace(" is missing", ".isna()")
    return np.asarray(x.assign(label=y).eval(where, engine="python"))


def _bin(x: pd.DataFrame, y: Any) -> pd.DataFrame:
    """Give the rivals deciles, a category for missing values, and the class."""
    many = [name for name in x.columns if x[name].dtype == float and x[name].nunique() > 10]
    x = x.assign(**{name: pd.qcut(x[name], 10, duplicates="drop") for name in many})
    x = x if y.dtype == float else x.assign(label=y)
    return x.apply(lambda column: pd.factorize(column)[0])


def find_with_sliceline(x: pd.DataFrame, y: Any, _: Any, losses: Any) -> Any:
    """SliceLine needs errors of at least 0, so it gets the candidate's extra loss above 0."""
    from sliceline.slicefinder import Slicefinder  # type: ignore[import-not-found]  # noqa: PLC0415

    binned = _bin(x, y).to_numpy()
    finder = Slicefinder(alpha=0.95, k=1, max_l=2, min_sup=ROWS // 100, verbose=False)
    finder.fit(binned, np.maximum(losses[1] - losses[0], 0))
    return finder.transform(binned)[:, 0] > 0 if len(finder.top_slices_) else None


def find_with_pysubgroup(x: pd.DataFrame, y: Any, _: Any, losses: Any) -> Any:
    """Run a beam search for the highest mean of the extra loss."""
    import pysubgroup as ps  # type: ignore[import-not-found]  # noqa: PLC0415

    binned = _bin(x, y).astype(str)
    space, rows = ps.create_selectors(binned), binned.assign(extra=losses[1] - losses[0])
    target, quality = ps.NumericTarget("extra"), ps.StandardQFNumeric(0.5)
    task = ps.SubgroupDiscoveryTask(rows, target, space, quality, result_set_size=1, depth=2)
    found = ps.BeamSearch().execute(task).to_descriptions()
    return found[0][1].covers(rows) if found else None


def iter_runs(given: Options) -> Iterator[tuple[str, str, tuple[Any, ...]]]:
    """Yield each table and fault that can be planted, with its rows."""
    (FOLDER / "tables").mkdir(parents=True, exist_ok=True)
    for number, (name, source) in enumerate(TABLES.items()):
        table = Table(*source)
        for kind, fault in enumerate((*FAULTS, *CONTROLS)):
            planted = iter(partial(table.plant, fault, given.rng(number, kind)), None)
            yield from ((name, fault, one) for one in islice(planted, given.runs))


def overlaps(found: Any, inside: Any) -> bool:
    """Return whether two sets of rows have a Jaccard index of at least 0.5."""
    return bool(2 * (found & inside).sum() >= (found | inside).sum())


def is_right(found: Any, inside: Any, losses: Any) -> bool:
    """Also accept the part of a fault that has most of its loss."""
    extra = losses[1] - losses[0]
    is_part = inside[found].mean() >= 0.9 and 2 * extra[found & inside].sum() >= extra[inside].sum()
    return overlaps(found, inside) or bool(is_part)


def measure_faults(given: Options) -> tuple[list[dict[str, Any]], list[Claim]]:
    """Run each tool on the same rows."""
    tools: dict[str, Finder] = {"Sluice": find_with_sluice}
    if "rivals" in given.parts:
        tools |= {"SliceLine": find_with_sliceline, "pysubgroup": find_with_pysubgroup}
    runs, hits, seconds = Counter[str](), Counter[tuple[str, str]](), dict.fromkeys(tools, 0.0)
    for _, fault, (*rows, inside) in iter_runs(given):
        runs[fault] += 1
        for tool, find in tools.items():
            began = time.process_time()
            found = find(*rows)
            seconds[tool] += time.process_time() - began
            if found is not None:
                hits[tool, fault] += fault in CONTROLS or is_right(found, inside, rows[-1])
                hits[tool, "overlap"] += fault in FAULTS and overlaps(found, inside)

    def share(tool: str, faults: tuple[str, ...]) -> float:
        return sum(hits[tool, one] for one in faults) / sum(runs[one] for one in faults)

    results = [
        {"tool": tool, **{one: share(tool, (one,)) for one in runs}}
        | {"by overlap alone": hits[tool, "overlap"] / sum(runs[one] for one in FAULTS)}
        | {"all faults": share(tool, FAULTS), "seconds per run": seconds[tool] / runs.total()}
        for tool in tools
    ]
    lines = [
        [key, str(runs[key] or ""), *(f"{one[key]:.3f}" for one in results)]
        for key in [*results[0]][1:]
    ]
    show("Right first findings, and any finding without a fault", ["", "runs", *tools], lines)
    right, false = share("Sluice", FAULTS), share("Sluice", CONTROLS)
    return results, [
        Claim(claim=f"The first finding is the planted one in {right:.1%}", holds=right >= 0.9),
        Claim(claim=f"{false:.1%} of the runs without a fault report one", holds=false <= 0.05),
    ]


def measure_size(given: Options) -> Claim:
    """Run `sluice compare --explain` on a CSV file with 40 numeric and 10 text inputs."""
    count, rng, file = 1_000_000 if given.runs > 1 else 20_000, given.rng(), FOLDER / "where.csv"
    write = partial(pd.DataFrame.to_csv, path_or_buf=file, index=False)
    for start in range(0, count, size := 20_000):
        rows = pd.DataFrame(rng.normal(size=(size, 40)).round(4)).add_prefix("n")
        rows = rows.assign(**{f"t{at}": rng.choice(list("abcdefghij"), size) for at in range(10)})
        y, noise = rng.integers(0, 2, size), rng.random((2, size))
        is_broken = (rows["t3"] == "c") & (rows["n7"] > 0.5)
        old, new = y ^ (noise < np.stack((np.full(size, 0.1), 0.1 + 0.3 * is_broken)))
        write(rows.assign(y=y, old=old, new=new), mode="a" if start else "w", header=not start)
    command = [str(Path(sys.executable).with_name("sluice")), "compare", str(file), "--explain"]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    text = subprocess.check_output(
        [*command, "--label=y", "--stable=old", "--candidate=new"], text=True
    )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    file.unlink()
    seconds, gib = sum(after[:2]) - sum(before[:2]), after.ru_maxrss / 2**20
    return Claim(
        claim=f"{count:,} rows with 50 inputs take {seconds:.1f} CPU seconds and {gib:.2f} GiB",
        holds=seconds <= 20 and gib <= 2 and 'and t3 = "c"' in text,
    )


def main() -> int:
    """Run the selected parts. The rivals run only on request, because they must be installed."""
    given = options(__doc__, runs=20, quick=1, parts=("faults", "size", "rivals"))
    given = (
        given
        if "--parts" in sys.argv
        else Options(runs=given.runs, seed=given.seed, parts=("faults", "size"))
    )
    warnings.simplefilter("ignore")
    report = Report(name="where", options=given)
    rows, claims = measure_faults(given) if {*given.parts} - {"size"} else ([], [])
    return report.write(rows, claims + ([measure_size(given)] if "size" in given.parts else []))


if __name__ == "__main__":
    sys.exit(main())
