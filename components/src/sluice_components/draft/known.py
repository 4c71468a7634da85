"""Detection of date and text columns that are usable as features without leaking the outcome."""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

import pandas as pd
from sluice_package.schema import ColumnType

from sluice_components.draft.sample import Sample
from sluice_components.table.profile import ColumnProfile
from sluice_components.word_patterns import estimate_words, split_roughly

BIRTH: Final = "birth|born|dob"
"""Pattern for the names of birth date columns."""
UPDATE: Final = re.compile(r"updat|modif|chang|edited", re.IGNORECASE)
"""Matches the names of columns with the time of a row's last change."""
VERSION_START: Final = re.compile(r"(valid|effective)\W?_?(from|since|start)", re.IGNORECASE)
_PLANNED: Final = re.compile(
    r"expir|until|due|valid|requir|schedul|estimat|expect|plan|matur|renew|promis", re.IGNORECASE
)
LOAD: Final = re.compile(r"load|sync|ingest|etl|extract|export", re.IGNORECASE)
_LEAST_CHANGES: Final = 3
_WRITE_TIME: Final = pd.Timedelta(minutes=1)
_MOSTLY_THERE: Final = 0.95
"""Minimum fraction of values present. An often missing date may be set only after an event."""
_LOOKED_AT: Final = 1000
_LONG: Final = 40
_OTHER_SCRIPT: Final = 1.5
"""UTF-8 bytes per character above which a text is not in Latin script."""
_MOSTLY_DISTINCT: Final = 0.5
_MANY_WORDS: Final = 5
_MOSTLY_SHARED: Final = 0.5


def is_known_before(sample: Sample, column: ColumnProfile, time: ColumnProfile | None) -> bool:
    """Return whether a column is a birth date or is never later than the time of its row."""
    if column.odd or column.missing > (1 - _MOSTLY_THERE) * column.rows:
        return False
    if re.search(BIRTH, column.name, re.IGNORECASE):
        return True
    if time is None or time.type is not ColumnType.TIMESTAMP:
        return False
    passed = (sample.read(time) - sample.read(column)).dropna()
    return bool((passed >= pd.Timedelta(0)).all())


def find_later_date(
    sample: Sample, time: ColumnProfile, among: Sequence[ColumnProfile] = ()
) -> str:
    """Return a column that shows that rows changed after `time`, such as `closed_at`, or ""."""
    for column in among or sample.profile.columns:
        if column.type is ColumnType.TIMESTAMP and not re.search(BIRTH, column.name, re.IGNORECASE):
            passed = sample.read(column) - pd.to_datetime(sample.read(time))
            if (passed > _WRITE_TIME).sum() >= _LEAST_CHANGES and not (
                is_export_time(sample, column, time) or _PLANNED.search(column.name)
            ):
                return column.name
    return ""


def is_export_time(sample: Sample, column: ColumnProfile, time: ColumnProfile) -> bool:
    """Return whether a column only shows when the table, or most of it, was copied."""
    if not LOAD.search(column.name):
        return column.distinct == 1 and not column.missing
    return bool(
        (pd.to_datetime(sample.read(time)) < sample.read(column).min()).mean() > _MOSTLY_SHARED
    )


def is_prose(sample: Sample, column: ColumnProfile) -> bool:
    """Return whether a column has sentences whose words also occur in other rows.

    Sentences in Latin script must be long. Other scripts can have a sentence in a few characters,
    so their texts may be short if they vary too much to be categories.
    """
    is_long = column.length > _LONG
    is_varied = column.distinct > _MOSTLY_DISTINCT * (column.rows - column.missing)
    if column.type is not ColumnType.STRING or not (is_long or is_varied):
        return False
    texts = [text.lower() for text in sample.read(column).dropna().head(_LOOKED_AT)]
    whole = "".join(texts)
    if not is_long and len(whole.encode()) <= _OTHER_SCRIPT * len(whole):
        return False
    rows = Counter(word for text in texts for word in set(split_roughly(text)))
    shared = sum(count for count in rows.values() if count > 1)
    has_many_words = sum(map(estimate_words, texts)) >= _MANY_WORDS * len(texts) > 0
    return has_many_words and shared >= _MOSTLY_SHARED * rows.total()
