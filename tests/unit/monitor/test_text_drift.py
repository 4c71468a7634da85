"""Free text is compared by its share of words that were uncommon in training."""

import numpy as np
import pandas as pd
import pytest
from sluice_monitor.drift import check_batch
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.summary import summarize
from sluice_package.text_baseline import learn_texts

LATIN = ["".join(letters) for letters in np.random.default_rng(0).choice([*"abcdefgh"], (6000, 7))]
CHINESE = [chr(0x4E00 + number) for number in range(6000)]


def write(rng, rows, topic=0, words=LATIN, space=" "):
    """Half of the words are common to all topics."""
    ranks = np.minimum(rng.zipf(1.4, (rows, 12)), 1999)
    places = ranks + 2000 * (1 + topic) * (rng.random(ranks.shape) < 0.5)
    return pd.DataFrame({"text": [space.join(words[one] for one in row) for row in places]})


def build_reference(train):
    schema = Schema(columns=[Column(name="text", type="string", nullable=True)])
    profile = profile_frame(train, schema)
    known = Reference.from_profile(Contract(input=schema, target="y"), profile)
    return known.with_texts(learn_texts(train, schema, profile))


def check(reference, rows):
    summary = summarize(reference, {"text": rows["text"].to_numpy(object)}, np.zeros(len(rows)))
    stored = Reference.model_validate_json(reference.model_dump_json())
    return check_batch(stored, summary).findings[1]


@pytest.mark.parametrize("language", [{}, {"words": CHINESE, "space": ""}])
def test_another_topic_is_drift_and_the_same_topic_is_not(language):
    rng = np.random.default_rng(1)
    train = write(rng, 1000, **language)
    reference = build_reference(train)

    for rows in (train, write(rng, 2000, **language)):
        assert check(reference, rows).message == "No input has drifted (1 checked)"
    found = check(reference, write(rng, 300, topic=1, **language))
    assert found.alarm
    assert "% unfamiliar words" in found.message


def test_case_digits_and_punctuation_are_not_drift_but_empty_texts_are():
    rng = np.random.default_rng(1)
    reference, rows = build_reference(write(rng, 1000)), write(rng, 500)
    assert check(reference, rows.map(lambda text: f"{text.upper()}, 12!")).alarm is False
    rows.loc[:100, "text"], rows.loc[:50, "text"] = "", None
    assert "20.2% of 500 rows are missing" in check(reference, rows).message


@pytest.mark.parametrize("form", ["{0}{1} {1}{2} {2}{0}", "order-{3}"])
def test_an_input_without_common_words_is_not_counted_as_checked(form):
    drawn = np.random.default_rng(1).choice(LATIN, (1000, 3))
    table = pd.DataFrame({"text": [form.format(*one, row) for row, one in enumerate(drawn)]})
    train, rows = table[:500], table[500:]
    message = check(build_reference(train), rows).message
    assert message == "No values are compared; only missing values are checked in text"
