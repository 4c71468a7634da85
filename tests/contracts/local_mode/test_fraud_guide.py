"""The code of docs/guides/fraud.md, through real model servers and the ledger."""

import subprocess
import sys

import sluice
from support.house import snippets

WITHOUT_LATENCY = """
from sluice_core.api.load import load

spec = load(client.write_deployment("fraud", label_maturity="10s", label_default=0)).spec.to_dict()
client.deploy(first.model, policy={"gates": [g for g in spec["gates"] if g["name"] != "latency"]})
"""
"""On a busy machine, mirrored requests queue up, which the latency gate would report as harm."""


def test_chargebacks_alone_show_a_trade_off_that_can_be_accepted(tmp_path):
    code = "\n".join(one.text for one in snippets("python") if one.page.name == "fraud.md")
    code = code.replace("\nsecond = ", f"{WITHOUT_LATENCY}\nsecond = ")
    client = sluice.Client(home=tmp_path / ".sluice")
    try:
        done = subprocess.run(
            [sys.executable, "-c", code],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
    finally:
        client.down()
    assert done.returncode == 0, done.stderr
    assert "trade-off between recall and precision" in done.stdout
    rollout = client.rollout("fraud")
    assert rollout.status().details["accepted"] == ["quality/FlagsMoved"]
    assert "Detection" in str(rollout.explain(html=tmp_path / "report.html"))
    assert rollout.replay()
