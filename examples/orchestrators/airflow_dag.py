"""Train the tutorial's model every week, roll it out, and score the customers once it is promoted.

The connection `sluice_default` specifies the `sluice` program and the folder of the project.
"""

from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG
from sluice_client.airflow import (
    SluiceDeployOperator,
    SluicePredictOperator,
    SluiceTrainOperator,
    SluiceVerdictSensor,
)

with DAG(
    "loyal",
    schedule="@weekly",
    start_date=datetime(2026, 1, 1, tzinfo=UTC),
    max_active_runs=1,  # a later run would supersede the rollout of an earlier one
    params={"project": "sluice.yaml"},
    default_args={"retries": 2},
) as dag:
    train = SluiceTrainOperator(task_id="train", data="{{ params.project }}")
    deploy = SluiceDeployOperator(task_id="deploy", model=train.output)
    wait = SluiceVerdictSensor(task_id="wait", rollout=deploy.output, timeout=timedelta(days=6))
    predict = SluicePredictOperator(
        task_id="predict",
        model="loyal",
        source="raw/customers.csv",
        destination="scores-{{ dag_run.run_after | ds }}.parquet",
    )
    wait >> predict
