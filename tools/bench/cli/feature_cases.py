"""The cases of `everyday.py` that run at two sizes: explanations, own code, forecasts and more."""

from functools import partial
from pathlib import Path

from costs import Case, python, run, run_python, serve

# The second model is wrong in the north, which is rare in t.csv and common in live.csv.
CUSTOMERS = """
import sys, numpy as np, pandas as pd
file, n, north = sys.argv[1], int(sys.argv[2]), float(sys.argv[3]); r = np.random.default_rng(n + 1)
words = np.array([a + b for a in 'ba de ki lo mu'.split() for b in 'ran sel tik vom wun'.split()])
t = pd.DataFrame({
  'customer_id': [f'{file[0]}-{i}' for i in range(n)], 'age': r.integers(18, 90, n),
  'region': np.where(r.random(n) < north, 'north', r.choice(['east', 'south', 'west'], n)),
  **{f'x{i}': r.normal(size=n).round(3) for i in range(8)}})
risk = 2 * t.x0 - t.x1 + t.age / 50 - 1
t['churn'] = np.where(risk + r.normal(size=n) > 0, 'yes', 'no')
if 'days' in sys.argv:
    t['day'] = pd.Timestamp('2025-01-01') + pd.to_timedelta(np.arange(n) * 40 // n, 'D')
if 'text' in sys.argv:
    t['note'] = [' '.join(one) for one in r.choice(words, (n, 12))]
if 'predictions' in sys.argv:
    t['old'] = np.where(risk > 0, 'yes', 'no')
    t['new'] = np.where((risk > 0) != (t.region == 'north'), 'yes', 'no')
t.to_csv(file, index=False)
"""
SALES = """
import sys, numpy as np, pandas as pd
r = np.random.default_rng(0); days = pd.date_range('2024-01-01', periods=507)
stores = [f'store-{i}' for i in range(int(sys.argv[1]))]
t = pd.MultiIndex.from_product([days, stores], names=['day', 'store']).to_frame(index=False)
level = np.tile(r.lognormal(5, 1, len(stores)), len(days))
t['sales'] = r.poisson(level * (1 + t.day.dt.dayofweek / 5) * r.lognormal(0, 0.2, len(t)))
t[t.day < days[-7]].to_csv('t.csv', index=False)
t[t.day >= days[-7]].drop(columns='sales').to_csv('next.csv', index=False)
"""
OWN_CODE = """
import numpy as np
from sklearn.linear_model import LogisticRegression

def prepare(rows):
    return rows[['age', 'x0', 'x1']].assign(east=rows.region == 'east')

def fit(rows, wrong_in=''):
    model = LogisticRegression().fit(prepare(rows), rows.churn)
    return lambda rows: abs(
        model.predict_proba(prepare(rows)) - (rows.region == wrong_in).to_numpy(float)[:, None])

def drop_young(rows):
    return rows[rows.age > 19]

def is_accurate(rows):
    return bool((rows.prediction == rows.churn).mean() > 0.6)
"""
ADD_STEPS = r"s/^checks: {/steps: [{function: shop.drop_young}]\n&own: [shop.is_accurate], /"
READ = "import numpy as np, pandas as pd; t = pd.read_csv('t.csv')\n"
SDK = f"import sluice; {READ}"
GROUP_ERRORS = f"""{READ}loss = (t.new != t.churn).astype(int) - (t.old != t.churn)
for name in t.columns[1:-3]:
    print(loss.groupby(t[name] if name == 'region' else pd.qcut(t[name], 10)).agg(['mean', 'sem']))
"""
COST = "cost = lambda y, p: 0 if y == p else 5 if y == 'yes' else 1\n"
OWN_LOSS = f"{SDK}{COST}print(sluice.compare(t.churn, t.old, t.new, loss=cost))"
MEAN_COST = f"""{READ}{COST}from scipy import stats
print(stats.ttest_rel([*map(cost, t.churn, t.old)], [*map(cost, t.churn, t.new)]))
"""
F1 = """from sklearn.metrics import f1_score
y, a, b = (t[['churn', 'old', 'new']] == 'yes').to_numpy().T
"""
OWN_METRIC = f"{SDK}{F1}print(sluice.compare(y, a, b, metric=f1_score))"
BOOTSTRAP = f"""{READ}{F1}draws = (np.random.randint(len(y), size=len(y)) for _ in range(200))
print(np.quantile([f1_score(y[i], a[i]) - f1_score(y[i], b[i]) for i in draws], [0.05, 0.95]))
"""
PIPELINE = """t = t.drop(columns='customer_id')
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
columns = make_column_transformer((OneHotEncoder(), ['region']), remainder='passthrough')
model = make_pipeline(columns, HistGradientBoostingClassifier())
"""
OWN_PIPELINE = f"{SDK}{PIPELINE}sluice.train(t, target='churn', estimator=model)"
FIT_PIPELINE = f"""{READ}{PIPELINE}y = t.pop('churn'); cut = len(t) * 4 // 5
print(model.fit(t[:cut], y[:cut]).score(t[cut:], y[cut:])); model.fit(t, y)
"""
FIT_FUNCTION = f"""{READ}import shop; t = shop.drop_young(t); cut = len(t) * 4 // 5
print(shop.fit(t[:cut])(t[cut:])); shop.fit(t)
"""
FIT_LAGS = f"""{READ}from sklearn.ensemble import HistGradientBoostingRegressor as Model
x = pd.DataFrame({{str(lag): t.groupby('store').sales.shift(lag) for lag in (7, 14, 21, 28)}})
x['weekday'] = pd.to_datetime(t.day).dt.dayofweek; cut = len(t) * 4 // 5
print(Model().fit(x[:cut], t.sales[:cut]).score(x[cut:], t.sales[cut:])); Model().fit(x, t.sales)
"""
SEND = """
import pandas as pd; from sluice_client import Predictor
t = pd.read_csv('live.csv'); labels = t.pop('churn'); ids = []
model = Predictor(f"http://127.0.0.1:{open('port').read()}", 'churn')
rows = t.drop(columns='customer_id').to_dict('records')
for start in range(0, len(t), 25):
    ids += [(one.request_id, one.row) for one in model.predict_many(rows[start:start + 25])]
sent = pd.DataFrame(ids, columns=['request_id', 'row'])
sent.assign(label=labels).to_csv('labels.csv', index=False)
"""
LABEL = """
import pandas as pd; t = pd.read_csv('scored.csv')
t.assign(label=t.churn.where(t.region != 'north', 'gone')).to_csv('labels.csv', index=False)
"""
INIT = "sluice init churn --from t.csv --target churn"
INIT_FUNCTION = f"{INIT} --function shop.py:fit"
APPLY = "sluice apply -f churn.yaml"
RELEASE = f"sed -i s,churn/1,churn/2, churn.yaml && {APPLY}"
WAIT = """timeout 4m sh -c 'until grep -qr "{}" .sluice/{}; do sleep 1; done'"""
SHADOW = f"{RELEASE} && {WAIT.format('request_mirror', 'envoy')} && {python(SEND)}"
BACKTEST = "sluice rollout backtest churn live.csv | grep north"
UPLOAD = "sluice ledger label labels.csv"
REASONS = "sluice predict models:/churn/1 live.csv -o scored.csv --reasons"
EXPLAIN = "sluice rollout watch churn --timeout 3m && sluice rollout explain churn | grep north"
DIAGNOSE = WAIT.format("added error", "objects")
FORECAST = "sluice init sales --from t.csv --target sales --series store --horizon 7d"
PREDICT = "sluice predict churn live.csv -o scored.csv --subject-column customer_id"


def write_predictions(rows: int) -> None:
    """Write a table with labels and the predictions of two models."""
    run_python(CUSTOMERS, "t.csv", rows, 0.05, "predictions")


def write_code(rows: int, *extras: str) -> None:
    """Write a table, and a module with a training function, a step and a check."""
    run_python(CUSTOMERS, "t.csv", rows, 0.002, *extras)
    Path("shop.py").write_text(OWN_CODE)


def write_history(rows: int) -> None:
    """Write the rows of 40 days."""
    run_python(CUSTOMERS, "t.csv", rows, 0.05, "days")


def write_sales(series: int) -> None:
    """Write 500 days of sales."""
    run_python(SALES, series)


def deploy_function() -> None:
    """Deploy a training function's model, and register a version that is wrong in the north."""
    write_code(2000, "text")
    run(f"{INIT_FUNCTION} && sluice train && sluice rollout init churn")
    run("sed -i 's/^spec:/&\\n  recording: {}/' churn.yaml")
    with serve():
        run(f"{APPLY} && sluice rollout watch churn")
    run("sed -i \"s/wrong_in=''/wrong_in='north'/\" shop.py && sluice train")


def write_requests(rows: int) -> None:
    """Write labelled rows with a text."""
    run_python(CUSTOMERS, "live.csv", rows, 0.2, "text")


def record_batch(rows: int) -> None:
    """Record the predictions of a batch, and write labels with a new class."""
    write_requests(rows)
    run(f"{PREDICT} && {python(LABEL)}")


Deployed = partial(Case, base=deploy_function, size=5000)
FEATURE_CASES = {
    "explain": Case(
        write_predictions,
        "sluice compare t.csv --label churn --stable old --candidate new --explain | grep north",
        GROUP_ERRORS,
        size=50_000,
    ),
    "own-loss": Case(write_predictions, python(OWN_LOSS), MEAN_COST, size=50_000),
    "own-metric": Case(write_predictions, python(OWN_METRIC), BOOTSTRAP, size=5000),
    "own-pipeline": Case(write_code, python(OWN_PIPELINE), FIT_PIPELINE, size=10_000),
    "own-function": Case(
        write_code,
        f"{INIT_FUNCTION} && sed -i '{ADD_STEPS}' sluice.yaml && sluice train",
        FIT_FUNCTION,
        size=10_000,
    ),
    "forecast": Case(
        write_sales,
        f"{FORECAST} && sluice train && sluice predict models:/sales/1 next.csv -o out.csv",
        FIT_LAGS,
        size=20,
    ),
    "history": Case(
        write_history,
        "sluice rehearse --history t.csv --target churn --time day --label-delay 1d",
        size=2000,
    ),
    "reasons": Deployed(write_requests, REASONS, size=200),
    "text-drift": Deployed(write_requests, PREDICT),
    "erase-recorded": Deployed(record_batch, "sluice erase l-4767 --yes"),
    "diagnosis": Deployed(record_batch, f"{UPLOAD} && {DIAGNOSE}", is_served=True),
    "backtest": Deployed(write_requests, f"{RELEASE} && {BACKTEST}", is_served=True),
    "rollback": Deployed(write_requests, f"{SHADOW} && {UPLOAD} && {EXPLAIN}", is_served=True),
}
