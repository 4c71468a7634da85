"""Judge the same pairs through the relay and from logs, and compare the gates.

Two FastAPI servers predict health insurance. Both deployments get the same gates and labels.
"""

import json
import sys
import time
from argparse import ArgumentParser
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from datasets import SCRATCH
from servers import Run
from sluice_operator.laptop.home import Home

ROWS, NAMES = 200, ("demo", "logged")
_TASK = "--classes no,yes --objective classify --positive yes"


def wait_for(run: Run, check: Callable[[Any], object]) -> list[Any]:
    """Return both statuses once they pass a check."""
    for _ in range(600):
        found = [
            Home(root=run.folder / ".sluice").rollouts.find(one).get("status") for one in NAMES
        ]
        if all(one and check(one) for one in found):
            return found
        time.sleep(0.2)
    raise TimeoutError([one and one["message"] for one in found])


def deploy(run: Run) -> None:
    """Draft both deployments, and give the relay the gates of the other."""
    body = run.trial.build(run.sample.drop(columns="y")[:1])
    (run.folder / "request.json").write_text(json.dumps(body))
    old, new = run.urls
    run.command(
        f"rollout init demo --url {old}/predict --candidate {new} --request request.json {_TASK}"
        " --score [*].probability --allow-mirroring"
    )
    run.command(f"rollout init logged --log-only --candidate-version 2 {_TASK}")
    relayed, logged = (yaml.safe_load((run.folder / f"{one}.yaml").read_text()) for one in NAMES)
    steps = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}]
    relayed["spec"] |= {
        "gates": logged["spec"]["gates"],
        "strategy": {"type": "Shadow", "steps": steps},
    }
    (run.folder / "demo.yaml").write_text(yaml.safe_dump(relayed))
    run.stack.callback(run.client.down)
    run.command(f"up --port {run.port}")
    for name in NAMES:
        run.command(f"apply -f {name}.yaml")
    wait_for(run, lambda status: status.get("step", {}).get("index"))


def compare(run: Run) -> bool:
    """Send batches until the quality gate decides, and return whether all Paired gates agree."""
    for end in range(ROWS, len(run.live), ROWS):
        rows, key = run.live[end - ROWS : end], f"request-{end}"
        body = run.trial.build(rows.drop(columns="y"))
        run.http.post(f"{run.base}/predict", json=body, headers={"x-request-id": key})
        for version, url in enumerate(run.urls, 1):
            found = run.http.post(f"{url}/predict", json=body).json()
            run.client.log(
                "logged",
                version=version,
                request_id=key,
                prediction=[one["label"] for one in found],
                score=[one["probability"] for one in found],
                mirrored=version > 1,
            )
        run.client.flush_logs()
        time.sleep(2)  # for the relays to record
        run.client.label([key] * ROWS, rows["y"].tolist(), row=list(range(ROWS)))
        both = wait_for(run, partial(_has_counted, end))
        if any(one["gates"][0]["verdict"] != "Inconclusive" for one in both):
            break
    fields, of_requests = (
        ("verdict", "samples", "estimate", "eHarm", "eSafe"),
        ("ErrorRate", "RejectionRate"),
    )
    relayed, logged = (
        {
            g["name"]: [g.get(key) for key in fields]
            for g in one["gates"]
            if g["metric"] not in of_requests
        }
        for one in both
    )
    print(f"{fields}\nrelay: {relayed}\nlogs:  {logged}")
    run.command("rollout get logged")
    return relayed == logged


def _has_counted(rows: int, status: Any) -> bool:
    return bool(status["gates"][0]["samples"] >= rows)


def main() -> int:
    """Compare a worse and an equal candidate."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--folder", type=Path, default=SCRATCH / "log-only")
    parser.add_argument("--seed", type=int, default=1)
    given, results = parser.parse_args(), {}
    for name in ("fastapi", "fastapi-equal"):
        with ExitStack() as stack:
            deploy(run := Run(name, Path(sys.executable), given, stack))
            results[name] = compare(run)
    print(f"identical: {results}")
    return 0 if all(results.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
