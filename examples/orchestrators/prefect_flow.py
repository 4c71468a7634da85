"""Train the tutorial's model, roll it out, and score the customers once it is promoted.

Run it in the folder of the project: `python prefect_flow.py PATH_OF_SLUICE`.
"""

import sys

from prefect import flow
from prefect.runtime import flow_run
from sluice_client.prefect import Runner, deploy, predict, train, wait


@flow
def loyal(command: str = "sluice", project: str = "sluice.yaml") -> dict:
    """Return the summary of the predictions."""
    runner = Runner(command=command)
    model = train(runner, project)
    rollout = deploy(runner, model)
    verdict = wait(runner, rollout)
    destination = f"scores-{flow_run.scheduled_start_time:%Y-%m-%d}.parquet"
    return predict(runner, verdict["deployment"], "raw/customers.csv", destination)


if __name__ == "__main__":
    loyal(*sys.argv[1:])
