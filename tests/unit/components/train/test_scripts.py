"""Text in any script is recognized by `sluice init`, learned, and compiled to ONNX."""

import random
import re

import pandas as pd
import pytest
from sluice_components.compile.stage import compile_model
from sluice_components.draft.known import is_prose
from sluice_components.draft.sample import Sample
from sluice_components.project.features import Features
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.word_patterns import choose_pair_pattern, choose_word_pattern
from sluice_package.contract import Contract
from sluice_package.schema import Column, ColumnType, Schema
from support.data.training_rows import TARGET, estimator, fitted

DEFAULT_PATTERN = "(?u)\\b\\w\\w+\\b"
LANGUAGES = {  # the separator, the two words that decide the class, and other words
    "bengali": (" ", "ভালো বাজে", "আজ বই এই খুব ছিল আমার দাম দোকান"),
    "tamil": (" ", "சரி தவறு", "இந்த படம் இன்று கடை விலை நான் அது மிக"),
    "arabic": (" ", "جَيِّد سَيِّئ", "هذا الكتاب كان اليوم في السوق مع جدا"),
    "chinese": ("", "好 差", "今天 这家 酒店 房间 我们 觉得 服务 非常"),
    "japanese": ("", "会社 社会", "今日 この ホテル は とても 部屋 です が"),
    "thai": ("", "ดี แย่", "วันนี้ ร้าน อาหาร มาก ราคา เรา ห้อง บริการ"),
    "korean": (" ", "좋다 싫다", "오늘 이 영화는 정말 배우가 음악이 나는 또"),
}
FEATURES = Features(text=("note",))
CONTRACT = Contract(
    input=Schema(columns=(Column(name="note", type=ColumnType.STRING, nullable=True),)),
    target=TARGET,
    classes=("0", "1"),
)


def draw_notes(language: str, rows: int = 300) -> pd.DataFrame:
    separator, deciding, others = LANGUAGES[language]
    dice, notes = random.Random(2), []
    for row in range(rows):
        words = dice.choices(others.split(), k=6)
        words.insert(dice.randrange(7), deciding.split()[row % 2])
        notes.append(separator.join(words))
    return pd.DataFrame({"note": notes, TARGET: [row % 2 for row in range(rows)]})


def is_text(notes, folder) -> bool:
    pd.DataFrame({"note": notes, "row": range(len(notes))}).to_parquet(folder / "notes.parquet")
    profile = profile_table([TableFile.from_path(folder / "notes.parquet")], TableFormat())
    return is_prose(Sample(profile), profile.columns[0])


@pytest.mark.parametrize("language", LANGUAGES)
def test_text_is_recognized_learned_and_compiled(language, tmp_path):
    rows = draw_notes(language)
    unseen = rows[200:]

    model = fitted(rows[:200], features=FEATURES).model

    assert is_text(rows["note"], tmp_path)
    assert model.score(unseen[["note"]], unseen[TARGET]) >= 0.98
    assert compile_model(model, CONTRACT, unseen, tmp_path).reason is None


def test_text_without_spaces_is_compiled_for_trees(tmp_path):
    rows = draw_notes("chinese")
    trees = estimator("ensemble.HistGradientBoostingClassifier", max_iter=3)

    model = fitted(rows, trees, FEATURES).model

    assert compile_model(model, CONTRACT, rows, tmp_path).reason is None


def test_categories_and_ids_without_spaces_are_not_text(tmp_path):
    assert not is_text(["北京市海淀区第一人民医院", "上海市浦东新区中心医院"] * 100, tmp_path)
    assert not is_text([f"订单编号{number:04}" for number in range(200)], tmp_path)


def test_mixed_scripts_are_split_into_words_characters_and_pairs():
    texts = ["नई iphone手机壳、 a 15 เก่ง"]

    words = re.findall(choose_word_pattern(texts), texts[0])
    pairs = re.findall(choose_pair_pattern(texts), texts[0])

    assert words == ["नई", "iphone", "手", "机", "壳", "15", "เก่", "ง"]
    assert pairs == ["手机", "机壳", "เก่ง"]


def test_text_with_spaces_and_without_marks_keeps_the_default_pattern():
    texts = ["Grüße aus Köln ❤️", "очень хорошо", "plain words"]

    assert (choose_word_pattern(texts), choose_pair_pattern(texts)) == (DEFAULT_PATTERN, None)
