"""An ordinary training script, which is the baseline for `changed_parameter.py`.

Usage: `python plain_script.py TABLE STORE LEARNING_RATE`
"""

import sys

import mlflow
import mlflow.sklearn
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import accuracy_score, log_loss, roc_auc_score
from sklearn.model_selection import train_test_split
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder

table, store, learning_rate = sys.argv[1], sys.argv[2], float(sys.argv[3])
mlflow.set_tracking_uri(f"sqlite:///{store}")
mlflow.set_experiment("churn")

rows = pd.read_csv(table)
truth = rows.pop("churn")
train, holdout, train_truth, holdout_truth = train_test_split(
    rows, truth, test_size=0.2, stratify=truth, random_state=7
)
encoder = OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1)
model = make_pipeline(
    make_column_transformer((encoder, ["contract", "payment", "region"]), remainder="passthrough"),
    HistGradientBoostingClassifier(learning_rate=learning_rate, random_state=7),
)

with mlflow.start_run():
    model.fit(train, train_truth)
    chances = model.predict_proba(holdout)[:, 1]
    mlflow.log_param("learning_rate", learning_rate)
    mlflow.log_metrics(
        {
            "accuracy": accuracy_score(holdout_truth, chances > 0.5),
            "log_loss": log_loss(holdout_truth, chances),
            "roc_auc": roc_auc_score(holdout_truth, chances),
        }
    )
    mlflow.sklearn.log_model(
        model,
        name="model",
        signature=mlflow.models.infer_signature(train, model.predict(train)),
        registered_model_name="churn",
        serialization_format="cloudpickle",  # the default format rejects this model
    )
