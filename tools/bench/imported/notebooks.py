"""Small pipelines with the traits of public notebooks, and the table that they are trained on."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import lightgbm
import numpy as np
import pandas as pd
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingRegressor, VotingRegressor
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import KNNImputer, SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder, OrdinalEncoder, StandardScaler
from sklearn.tree import DecisionTreeRegressor

ROWS = 120
Step = Callable[[Any], Any]


@dataclass(frozen=True, slots=True)
class Notebook:
    """A model, its columns, and how its author loads them."""

    columns: str
    model: Any
    read_options: dict[str, Any] = field(default_factory=dict)
    """The arguments of `read_csv`."""
    prepare: Step = lambda rows: rows
    """What the author does between loading and fitting. A Parquet sample is saved after it."""
    personal: tuple[str, ...] = ()
    fills: dict[str, str] = field(default_factory=dict)
    """The `--fill` options of the import."""


def draw_table(seed: int) -> pd.DataFrame:
    """Draw the cells of a CSV file."""
    random = np.random.default_rng(seed)

    def choose(*cells: str) -> Any:
        return random.choice(cells, ROWS)

    start = pd.Timestamp("2025-06-01", tz="Europe/Berlin")
    summer = start + pd.to_timedelta(random.integers(0, 2000, ROWS), "h")
    year = start + pd.to_timedelta(random.integers(0, 8000, ROWS), "h")
    titles = enumerate(choose("Mr", "Mrs", "Miss"))
    return pd.DataFrame(
        {
            "fare": random.gamma(2, 20, ROWS).round(2),
            "age": choose("", "19", "23", "35", "48", "62"),
            "rooms": choose("1", "2", "3", "4"),
            "port": choose("", "Cork", "Brest", "Vigo"),
            "size": choose("small", "medium", "large"),
            "veneer": choose("None", "Stone", "Brick", ""),
            "region": choose("NA", "EU", "AS", "SA"),
            "work": choose(" Private", " State", " ?"),
            "power": choose("?", "90", "110", "150"),
            "charges": choose(" ", "20.5", "99.9", "310.25"),
            "price": choose("$1,200.00", "$85.50", "$430.00"),
            "zip": choose("01067", "04109", "80331", "99084"),
            "store": choose("10115", "20457", "50667", "80339"),
            "vip": choose("True", "False", ""),
            "member": choose("Yes", "No"),
            "review": choose("", "great value", "broke in a week", "great but late"),
            "name": [f"Family{number}, {title}. Given{number}" for number, title in titles],
            "agent": choose("ann@example.com", "bo@example.com", "cy@example.com"),
            "day": year.strftime("%Y-%m-%d"),
            "summer": summer.astype(str),
            "year": year.astype(str),
        }
    )


def apply(function: Step, *steps: Any) -> Any:
    """Return a pipeline that starts with the author's own function."""
    return make_pipeline(FunctionTransformer(function), *steps, Ridge())


def encode(column: Any, *steps: Any, last: Any = None) -> Any:
    """Return a pipeline that transforms some columns and passes the others through."""
    columns = make_column_transformer((make_pipeline(*steps), column), remainder="passthrough")
    return make_pipeline(columns, Ridge() if last is None else last)


def one_hot() -> Any:
    """Return the encoder that most notebooks use."""
    return OneHotEncoder(handle_unknown="ignore")


def cast(**dtypes: Any) -> Step:
    """Return a step that sets dtypes."""
    return lambda rows: rows.astype(dtypes)


def to_none(rows: pd.DataFrame) -> pd.DataFrame:
    """Return missing ports as pandas 2 loads them from a database."""
    return rows.assign(port=rows["port"].astype(object).where(rows["port"].notna(), None))


def to_berlin(rows: pd.DataFrame) -> pd.DataFrame:
    """Parse times with summer and winter offsets."""
    return rows.assign(year=pd.to_datetime(rows["year"], utc=True).dt.tz_convert("Europe/Berlin"))


def list_notebooks() -> dict[str, Notebook]:
    """Return the unfitted pipelines by name."""
    lgbm = {"n_estimators": 3, "min_child_samples": 5, "min_data_per_group": 5, "verbose": -1}
    sizes = pd.CategoricalDtype(["small", "medium", "large"], ordered=True)
    codes = OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1)
    mode = SimpleImputer(strategy="most_frequent")
    nones = SimpleImputer(missing_values=None, strategy="constant", fill_value="unknown")
    tree = DecisionTreeRegressor(max_depth=4, random_state=0)
    return {
        "scaled-logistic": Notebook(
            "fare rooms", make_pipeline(StandardScaler(), LogisticRegression())
        ),
        "knn-imputer": Notebook("fare age", make_pipeline(KNNImputer(), Ridge())),
        "grid-search": Notebook(
            "fare port",
            GridSearchCV(encode(["port"], mode, one_hot()), {"ridge__alpha": [1]}, cv=2),
        ),
        "nan-category": Notebook("fare port", encode(["port"], one_hot())),
        "none-category": Notebook("fare port", encode(["port"], one_hot()), prepare=to_none),
        "none-imputer": Notebook("fare port", encode(["port"], nones, one_hot()), prepare=to_none),
        "none-in-ensemble": Notebook(
            "fare port", VotingRegressor([("one", encode(["port"], codes))]), prepare=to_none
        ),
        "none-in-function": Notebook(
            "port",
            apply(lambda rows: [[len(port or "")] for port in rows["port"]]),
            prepare=to_none,
        ),
        "word-none-is-missing": Notebook("fare veneer", encode(["veneer"], mode, one_hot())),
        "word-none-is-filled": Notebook(
            "fare veneer",
            encode(["veneer"], one_hot()),
            prepare=lambda rows: rows.fillna("None"),
        ),
        "filler-is-stated": Notebook(
            "fare veneer",
            encode(["veneer"], one_hot()),
            prepare=lambda rows: rows.fillna("None"),
            fills={"veneer": "None"},
        ),
        "filler-in-function": Notebook(
            "port", apply(lambda rows: rows.fillna("Missing"), one_hot())
        ),
        "filler-in-booster": Notebook(
            "fare port",
            lightgbm.LGBMRegressor(n_jobs=1).set_params(**lgbm),
            prepare=lambda rows: rows.fillna("Unknown").astype({"port": "category"}),
        ),
        "empty-category": Notebook(
            "fare port", encode(["port"], one_hot()), {"keep_default_na": False}
        ),
        "mean-in-function": Notebook("fare age", apply(lambda rows: rows.fillna(rows.mean()))),
        "north-america": Notebook(
            "fare region", encode(["region"], one_hot()), {"keep_default_na": False}
        ),
        "padded-categories": Notebook("fare work", encode(["work"], one_hot())),
        "padded-in-function": Notebook("work", apply(lambda rows: rows == " Private")),
        "skip-initial-space": Notebook(
            "fare work", encode(["work"], one_hot()), {"skipinitialspace": True}
        ),
        "question-marks": Notebook(
            "fare power", make_pipeline(SimpleImputer(), Ridge()), {"na_values": "?"}
        ),
        "blank-charges": Notebook(
            "charges", apply(lambda rows: rows.replace(" ", "0").astype(float))
        ),
        "dollar-prices": Notebook(
            "price",
            apply(
                lambda rows: (
                    rows["price"].str.replace("[$,]", "", regex=True).astype(float).to_frame()
                )
            ),
        ),
        "zip-as-string": Notebook(
            "zip", apply(lambda rows: rows.copy(), one_hot()), {"dtype": {"zip": str}}
        ),
        "zip-as-number": Notebook("zip", apply(lambda rows: rows // 10_000)),
        "strict-integer-codes": Notebook("fare store", encode(["store"], OneHotEncoder())),
        "nullable-integers": Notebook(
            "age",
            apply(lambda rows: [[-1 if age is pd.NA else age // 10] for age in rows["age"]]),
            prepare=cast(age="Int64"),
        ),
        "convert-dtypes": Notebook(
            "fare age vip",
            make_pipeline(SimpleImputer(), Ridge()),
            prepare=lambda rows: rows.convert_dtypes(),
        ),
        "downcast": Notebook("fare rooms", tree, prepare=cast(fare="float32", rooms="int8")),
        "booleans-with-gaps": Notebook(
            "vip", apply(lambda rows: rows.map(lambda cell: cell is True))
        ),
        "yes-and-no": Notebook("member", apply(lambda rows: rows == "Yes")),
        "category-codes": Notebook(
            "size", apply(lambda rows: rows["size"].cat.codes.to_frame()), prepare=cast(size=sizes)
        ),
        "histogram-boosting": Notebook(
            "fare port", HistGradientBoostingRegressor(max_iter=3), prepare=cast(port="category")
        ),
        "lightgbm-categories": Notebook(
            "age port agent",
            lightgbm.LGBMRegressor(n_jobs=1).set_params(**lgbm),
            prepare=cast(port="category", agent="category"),
        ),
        "xgboost-categories": Notebook(
            "age size",
            xgboost.XGBRegressor(n_estimators=3, enable_categorical=True, n_jobs=1),
            prepare=cast(size=sizes),
        ),
        "empty-reviews": Notebook(
            "fare review", encode("review", TfidfVectorizer()), prepare=lambda rows: rows.fillna("")
        ),
        "title-from-name": Notebook(
            "name",
            apply(lambda rows: rows.map(lambda name: name.split()[1]), OneHotEncoder()),
        ),
        "personal-category": Notebook("fare agent", encode(["agent"], one_hot())),
        "strict-personal-category": Notebook(
            "fare size", encode(["size"], OneHotEncoder()), personal=("size",)
        ),
        "parsed-dates": Notebook(
            "day", apply(lambda rows: rows["day"].dt.dayofweek.to_frame()), {"parse_dates": ["day"]}
        ),
        "sliced-dates": Notebook("day", apply(lambda rows: rows.map(lambda day: int(day[5:7])))),
        "local-hours": Notebook(
            "summer",
            apply(lambda rows: rows["summer"].dt.hour.to_frame()),
            {"parse_dates": ["summer"]},
        ),
        "hours-from-strings": Notebook(
            "year", apply(lambda rows: rows.map(lambda time: pd.Timestamp(time).hour))
        ),
        "daylight-saving": Notebook(
            "year", apply(lambda rows: rows["year"].dt.hour.to_frame()), prepare=to_berlin
        ),
    }
