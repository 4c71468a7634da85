"""A protected deployment as its users meet it: `sluice up`, `token` and `ask`."""

import json
from contextlib import suppress
from functools import partial

import httpx
from support.cli.command_line import sluice
from support.eventually import eventually
from support.local.world import IMMEDIATE, START_SECONDS, Laptop
from support.models.packages import loan_package

HOST = "127.0.0.2"


def test_a_token_works_until_it_is_revoked_and_no_start_leaves_the_model_open(tmp_path):
    laptop = Laptop(folder=tmp_path)
    run = partial(sluice, tmp_path, SLUICE_HOME=str(laptop.home.root))
    access = {"tokens": {}, "limits": {"perClient": {"requests": 1}}}
    loan_package(tmp_path / "package")
    laptop.apply(tmp_path / "package", strategy=IMMEDIATE, access=access)

    def ask_as_stranger():
        with suppress(httpx.TransportError):
            url = f"http://{HOST}:{laptop.port}/v2/models/loans"
            return httpx.get(url, trust_env=False, timeout=30).status_code

    up = laptop.run(*laptop.up_words(), "--host", HOST)
    try:
        assert f"http://{HOST}:" in up.out, up.err
        assert "loans is missing; run `sluice token create`" in up.err
        laptop.until_phase("Healthy")
        assert "No API token is accepted" in laptop.log()
        assert "set SLUICE_TOKEN" in run("ask", "loans").stderr

        token = run("token", "create", "loans", "shop").stdout.strip()
        eventually(lambda: "accepts 1 API token" in json.dumps(laptop.view()))
        eventually(lambda: run("ask", "loans", SLUICE_TOKEN=token).stdout)
        told = run("ask", "loans", SLUICE_TOKEN=token)
        assert told.returncode == 0, told.stderr
        assert "Bearer $SLUICE_TOKEN" in told.stdout
        assert token not in told.stdout + laptop.log() + json.dumps(laptop.view())

        laptop.kill("envoy")
        assert eventually(ask_as_stranger, START_SECONDS) == 401
        (tmp_path / "token.txt").write_text(f"{token}\r\n", encoding="utf-16")
        ask = partial(run, "ask", "loans", "--token-file", "token.txt")
        eventually(lambda: ask().returncode == 0)
        run("token", "revoke", "loans", "shop")
        eventually(lambda: "revoked" in ask().stderr)
    finally:
        run("down")
