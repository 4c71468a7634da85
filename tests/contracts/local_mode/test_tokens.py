"""A protected deployment from the user's side: `sluice up`, `token` and `ask`."""

import json
from contextlib import suppress
from functools import partial

import httpx
from sluice_operator.gateway.policy import NONE_ACCEPTED
from support.cli.command_line import sluice
from support.cli.printed import assert_code, assert_error, assert_line, find_numbers
from support.eventually import START_SECONDS, eventually
from support.local.world import IMMEDIATE, Laptop
from support.models.packages import loan_package

HOST = "127.0.0.2"


def test_a_token_works_until_it_is_revoked_and_no_start_leaves_the_model_open(tmp_path):
    laptop = Laptop(folder=tmp_path, in_process=True)
    run = partial(sluice, tmp_path, SLUICE_HOME=str(laptop.home.root))
    access = {"tokens": {}, "limits": {"perClient": {"requests": 1}}}
    loan_package(tmp_path / "package")
    laptop.apply(tmp_path / "package", strategy=IMMEDIATE, access=access)

    def ask_as_stranger():
        with suppress(httpx.TransportError):
            url = f"http://{HOST}:{laptop.port}/v2/models/loans"
            return httpx.get(url, trust_env=False, timeout=30).status_code

    def read_access():
        return next(one for one in laptop.view()["conditions"] if one["type"] == "AccessEnforced")

    up = laptop.run(*laptop.up_words(), "--host", HOST)
    try:
        assert f"http://{HOST}:" in up.out, up.err
        assert_line(up.err, "loans", "`sluice token create`")
        laptop.until_phase("Healthy")
        assert NONE_ACCEPTED in laptop.log()
        assert str(laptop.home.locate_tokens("sluice-tokens", "loans")) in laptop.log()
        assert_code(run("ask", "loans").stderr, "RefusedRequest", "SLUICE_TOKEN")

        token = run("token", "create", "loans", "shop").stdout.strip()
        eventually(lambda: find_numbers(read_access()["message"]) == [1])
        eventually(lambda: run("ask", "loans", SLUICE_TOKEN=token).stdout)
        told = run("ask", "loans", SLUICE_TOKEN=token)
        assert told.returncode == 0, told.stderr
        assert "Bearer $SLUICE_TOKEN" in told.stdout
        assert token not in told.stdout + laptop.log() + json.dumps(laptop.view())

        laptop.kill("envoy")
        assert eventually(ask_as_stranger, START_SECONDS, every=0.1) == 401
        (tmp_path / "token.txt").write_text(f"{token}\r\n", encoding="utf-16")
        ask = partial(run, "ask", "loans", "--token-file", "token.txt")
        eventually(lambda: ask().returncode == 0)
        run("token", "revoke", "loans", "shop")
        refusal = eventually(
            lambda: (done := ask()).returncode and "--token-file" in done.stderr and done
        )
        assert_error(refusal.stderr, "RefusedRequest")
    finally:
        run("down")
