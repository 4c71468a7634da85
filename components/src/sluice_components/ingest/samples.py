"""Sample tables that scikit-learn includes, for a first run without any data or network access."""

from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Final

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile

SAMPLE: Final = "sample://"


@dataclass(frozen=True, slots=True, kw_only=True)
class SampleTable:
    """A data set in `sklearn.datasets`."""

    loader: str
    target: str
    credit: str


BREAST_CANCER: Final = f"{SAMPLE}breast-cancer"
SAMPLES: Final = {
    BREAST_CANCER: SampleTable(
        loader="load_breast_cancer",
        target="diagnosis",
        credit=(
            "Breast Cancer Wisconsin (Diagnostic), by William H. Wolberg, W. Nick Street and Olvi"
            " L. Mangasarian, as included in scikit-learn"
        ),
    ),
    f"{SAMPLE}diabetes": SampleTable(
        loader="load_diabetes",
        target="progression",
        credit=(
            'Diabetes data from "Least Angle Regression" (2004), by Bradley Efron, Trevor Hastie,'
            " Iain Johnstone and Robert Tibshirani, as included in scikit-learn"
        ),
    ),
}


def open_sample(address: str) -> TableFile:
    """Return a sample table as a CSV file whose last column is the target.

    Raises:
        SourceError: There is no such sample.
    """
    from sklearn import datasets  # noqa: PLC0415 - slow, and seldom needed

    if address not in SAMPLES:
        raise SourceError(
            f"{address}: no such sample", hint=f"use {' or '.join(SAMPLES)}", code="FileNotFound"
        )
    sample = SAMPLES[address]
    options = {"scaled": False} if sample.loader == "load_diabetes" else {}
    loaded = getattr(datasets, sample.loader)(as_frame=True, **options)
    table = loaded.data.rename(columns=lambda name: name.replace(" ", "_"))
    classes = loaded.get("target_names")
    table[sample.target] = loaded.target if classes is None else classes[loaded.target]
    content = table.to_csv(index=False, lineterminator="\n").encode()
    return TableFile(name=address, open=partial(BytesIO, content), size=len(content))
