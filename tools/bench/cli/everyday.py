"""Compare the CPU time and memory of everyday commands with those of plain scripts.

The cases of `feature_cases.py` also run on ten times the usual input, and must not grow faster than
it. `costs.py` describes the measurement. All data are synthetic.

Usage: `python tools/bench/cli/everyday.py [CASE ...] [--runs N] [--before FOLDER ...] [--quick]`;
writes build/bench/everyday.json. It needs Linux.
"""

import sys

from costs import Case, report, run, run_python, serve
from feature_cases import FEATURE_CASES

INIT = "sluice init churn --from t.csv --target churn"
# Another process writes the table, because a child inherits the peak memory of this one.
TABLE = """
import sys, numpy as np, pandas as pd
n, extra = map(int, sys.argv[2:]); r = np.random.default_rng(n)
days = pd.date_range('2024-01-01', periods=300).strftime('%Y-%m-%d').to_numpy()
d = {'day': days[np.sort(r.integers(0, 300, n))], 'age': r.integers(18, 90, n),
     'plan': r.choice(['basic', 'family', 'pro'], n), 'minutes': r.exponential(200, n).round(1)}
d |= {f'x{i}': r.normal(size=n).round(3) for i in range(extra)}
risk = r.normal(6 + 6 * (d['plan'] == 'family') + d['minutes'] / 60, 4)
pd.DataFrame(d | {'churn': np.where(risk > 12, 'yes', 'no')}).to_csv(sys.argv[1], index=False)
"""
PANDAS = "import pandas"
DESCRIBE = "import pandas as pd; print(pd.read_csv('t.csv').describe(include='all'))"
TRAIN = """
import joblib, pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import roc_auc_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder
x = pd.read_csv('t.csv').drop(columns='day'); y = x.pop('churn'); cut = len(x) * 4 // 5
codes = make_column_transformer((OrdinalEncoder(), ['plan']), remainder='passthrough')
model = make_pipeline(codes, HistGradientBoostingClassifier(l2_regularization=10))
print(roc_auc_score(y[cut:], model.fit(x[:cut], y[:cut]).predict_proba(x[cut:])[:, 1]))
joblib.dump(model.fit(x, y), 'model.joblib')
"""
PREDICT = """
import joblib, pandas as pd
x = pd.read_csv('new.csv'); model = joblib.load('model.joblib'); p = model.predict_proba(x)
x.assign(prediction=model.classes_[p.argmax(1)], confidence=p.max(1)).to_csv('o.csv', index=False)
"""


def write_wide_table() -> None:
    """Write a table with 1,000 columns."""
    run_python(TABLE, "t.csv", 5000, 1000)


def draft(columns: int = 0) -> None:
    """Write a table with 5,000 rows, and its project."""
    run_python(TABLE, "t.csv", 5000, columns)
    run(INIT)


def draft_wide() -> None:
    """Write a project with 100 columns."""
    draft(100)


def draft_large() -> None:
    """Write a project with a million rows."""
    run_python(TABLE, "t.csv", 1_000_000, 0)
    run(INIT)


def deploy() -> None:
    """Train a model, serve it once, and write a million rows to predict."""
    draft()
    run_python(TRAIN)
    run_python(TABLE, "new.csv", 1_000_000, 0)
    run("sluice train && sluice rollout init churn")
    with serve():
        run("sluice apply -f churn.yaml && sluice rollout watch churn")


CASES = {
    "plan": Case(deploy, "sluice rollout plan -f churn.yaml", PANDAS, 1.5),
    "rollout-init": Case(deploy, "sluice rollout init churn -f other.yaml", PANDAS, 1.5),
    "gc": Case(deploy, "sluice gc", PANDAS, 1.5),
    "erase": Case(deploy, "sluice erase someone --yes", PANDAS, 1.5),
    "train-again": Case(draft, "sluice train", TRAIN, 0.5, is_repeated=True),
    "rehearse": Case(deploy, "sluice rehearse -f churn.yaml --jobs 1", PANDAS, 50),
    "predict": Case(deploy, "sluice predict churn new.csv -o out.csv", PREDICT, 1),
    "init-wide": Case(write_wide_table, INIT, DESCRIBE, 2),
    "train": Case(draft, "sluice train", TRAIN, 2),
    "train-wide": Case(draft_wide, "sluice train", TRAIN, 2),
    "train-large": Case(draft_large, "sluice train", TRAIN, 1.3),
}


if __name__ == "__main__":
    sys.exit(report("everyday", __doc__, CASES | FEATURE_CASES))
