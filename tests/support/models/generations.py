"""One pipeline, trained with scikit-learn 1.2 and pandas 1.5 or with the installed libraries."""

import json
import os
import subprocess
from contextlib import contextmanager
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from sluice_package.environment.requirements import Requirements

from support.house import ROOT

OLD = Requirements.parse("3.11", ["scikit-learn==1.2.2", "pandas==1.5.3", "numpy==1.24.4"])
TRAIN = """
import joblib, pandas as pd
from sklearn import compose, impute, linear_model, pipeline, preprocessing
rows = pd.read_csv("train.csv")
encode = compose.make_column_transformer(
    (impute.SimpleImputer(), ["a", "b"]),
    (preprocessing.OneHotEncoder(handle_unknown="ignore"), ["plan"]),
)
model = pipeline.make_pipeline(encode, linear_model.LogisticRegression())
joblib.dump(model.fit(rows.drop(columns="y"), rows["y"]), "model.pkl")
print(model.predict_proba(pd.read_csv("sample.csv")[:50]).max(axis=1).tolist())
"""
STEPS = [
    {"backtest": {"source": "past.csv", "onInconclusive": "Pause"}},
    {"mirror": {"percent": 100}},
    {"analysis": {"gates": ["quality"]}},
]
GATE = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "minSamples": 200}
POLICY = {
    "strategy": {"type": "Shadow", "steps": STEPS},
    "gates": [GATE | {"margin": "0.1"}],
    "rollback": {"bake": "0s", "scoring": {"period": "0s"}},  # an undo must load the old libraries
}


def draw(seed, size=1000):
    rng = np.random.default_rng(seed)
    rows = pd.DataFrame(rng.normal(size=(size, 2)).round(5), columns=["a", "b"])
    return rows.assign(
        b=rows["b"].mask(rows["b"] > 1),
        plan=rng.choice(["basic", "pro", None], size),
        y=np.where(rows["a"] + rng.normal(0, 0.7, size) > 0, "bad", "good"),
    )


def train(client, python):
    done = subprocess.run([python, "-c", TRAIN], capture_output=True, check=True)
    options = {"name": "risk", "target": "y", "training_data": "train.csv", "python": python}
    model = client.import_model("model.pkl", "sample.csv", **options).model
    return SimpleNamespace(model=model, expected=json.loads(done.stdout))


@contextmanager
def enter_project(folder):
    """Work in a folder that has the tables and its own environments."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("SLUICE_ENVIRONMENTS", str(folder / "environments"))
        patch.setenv("PATH", str(ROOT / ".uv" / "bin"), prepend=os.pathsep)
        for seed, name in enumerate(("train", "sample", "past")):
            draw(seed).to_csv(f"{name}.csv", index=False)
        yield
