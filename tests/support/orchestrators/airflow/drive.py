"""`drive.py SLUICE FOLDER` runs DAGs in the project's folder, and writes FOLDER/runs.json."""

import json
import os
import shutil
import sys
from datetime import timedelta
from importlib.util import find_spec
from pathlib import Path

from airflow.dag_processing.dagbag import DagBag
from airflow.models.taskreschedule import TaskReschedule
from airflow.utils.db import initdb
from airflow.utils.session import create_session

KILLED = """
from datetime import timedelta
from airflow.sdk import DAG
from sluice_client.airflow import SluiceTrainOperator

with DAG("killed", default_args={"retries": 1, "retry_delay": timedelta(0)}):
    SluiceTrainOperator(task_id="train", sluice_conn_id="hanging")
"""


def connect(name, **extra):
    os.environ[f"AIRFLOW_CONN_{name}"] = json.dumps({"conn_type": "generic", "extra": extra})


def run(dag, **conf):
    finished = dag.test(run_conf=conf)
    with create_session() as session:
        return {
            task.task_id: {
                "state": task.state,
                "tries": task.try_number,
                "result": task.xcom_pull(task.task_id, session=session),
                "reschedules": session.query(TaskReschedule).filter_by(ti_id=task.id).count(),
            }
            for task in finished.get_task_instances(session=session)
        }


program, folder = sys.argv[1], Path(sys.argv[2])
hanging = [sys.executable, str(Path(__file__).parents[1] / "hanging_program.py")]
connect("SLUICE_DEFAULT", command=program, directory=str(Path.cwd()))
connect(
    "HANGING", command=[*hanging, str(folder / "retried"), "terminate"], secrets={"A": "sesame"}
)
os.chdir(folder)
Path("dags").mkdir()
shutil.copy(find_spec("airflow_dag").origin, "dags")
Path("dags/killed.py").write_text(KILLED)
initdb()
dags = DagBag(folder / "dags").dags
dags["loyal"].get_task("wait").poke_interval = 4
for task in dags["loyal"].tasks:
    task.retry_delay = timedelta(0)
runs = {
    "promoted": run(dags["loyal"]),
    "rolled_back": run(dags["loyal"], project="sluice-2.yaml"),
    "retried": run(dags["killed"]),
}
Path("runs.json").write_text(json.dumps(runs))
