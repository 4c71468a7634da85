"""Is a change of topic found within 500 texts, and is the same topic left alone?

Each file in the folder is one topic, with a line of `%` between its texts, as in Debian's package
`fortunes`. Topics with fewer than 500 texts are skipped.
"""

import argparse
from pathlib import Path

import numpy as np
import pandas as pd
from sluice_monitor.drift import check_batch
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.summary import summarize
from sluice_package.text_baseline import learn_texts

ROWS = 500
SCHEMA = Schema(columns=(Column(name="text", type=ColumnType.STRING),))


def build_reference(train: pd.DataFrame) -> Reference:
    """Return the reference of a model that was trained on these texts."""
    profile = profile_frame(train, SCHEMA)
    known = Reference.from_profile(Contract(input=SCHEMA, target="y"), profile)
    return known.with_texts(learn_texts(train, SCHEMA, profile))


def has_drifted(reference: Reference, rows: pd.DataFrame) -> bool:
    """Return whether a batch of these texts raises `InputDrift`."""
    summary = summarize(reference, rows, np.zeros(len(rows)))
    return bool(check_batch(reference, summary).findings[1].alarm)


def main() -> None:
    """Train on all topics but one, and on one topic alone, and print the shares of alarms."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, nargs="?", default="/usr/share/games/fortunes")
    files = sorted(one for one in parser.parse_args().folder.iterdir() if not one.suffix)
    read = (pd.DataFrame({"text": one.read_text("utf-8").split("\n%\n")}) for one in files)
    topics = [one for one in read if len(one) >= ROWS]
    alarms: dict[str, list[bool]] = {}
    for seed, topic in enumerate(topics):
        others = [one for one in topics if one is not topic]
        mixed = pd.concat(others).sample(frac=1, random_state=seed)
        wide, narrow = build_reference(mixed[: 10 * ROWS]), build_reference(topic)
        fresh = [mixed[start : start + ROWS] for start in range(10 * ROWS, len(mixed) - ROWS, ROWS)]
        for name, reference, batches in (
            ("the same topics", wide, fresh),
            ("another topic, after training on one", narrow, [one[:ROWS] for one in others]),
            ("another topic, after training on all others", wide, [topic[:ROWS]]),
        ):
            alarms.setdefault(name, []).extend(has_drifted(reference, one) for one in batches)
    for name, found in alarms.items():
        print(f"{name}: {sum(found)} of {len(found)} batches raise an alarm")


if __name__ == "__main__":
    main()
