"""Ctrl-C during a call of the Python API."""

import inspect
import signal
import sys
import threading
from importlib import import_module

import pytest
import sluice
from sluice._boundary import public


def test_ctrl_c_takes_effect_once_an_import_has_finished(tmp_path, monkeypatch):
    code = "import signal\nsignal.raise_signal(signal.SIGINT)\nIS_COMPLETE = True\n"
    (tmp_path / "slow_library.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    handler = signal.getsignal(signal.SIGINT)

    @public
    def call():
        import_module("slow_library")
        threading.Event().wait(60)

    with pytest.raises(KeyboardInterrupt):
        call()

    assert sys.modules.pop("slow_library").IS_COMPLETE
    assert signal.getsignal(signal.SIGINT) is handler


def test_ctrl_c_takes_effect_at_once_in_a_script_that_is_being_imported(tmp_path, monkeypatch):
    code = (
        "import signal\nfrom sluice._boundary import public\n"
        "public(signal.raise_signal)(signal.SIGINT)\nraise AssertionError('not interrupted')\n"
    )
    (tmp_path / "own_script.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(KeyboardInterrupt):
        import_module("own_script")


@pytest.mark.parametrize("owner", [sluice.Client, sluice.Model, sluice.RemoteBatch])
def test_every_method_protects_its_imports(owner):
    methods = dict(inspect.getmembers(owner, inspect.isfunction))
    if "log" in methods:  # it imports only here
        methods["log"] = methods["_create_logger"]
    unprotected = [
        name
        for name, method in methods.items()
        if not (name.startswith("_") or inspect.isgeneratorfunction(method))
        and method.__code__ is not public(print).__code__
    ]
    assert unprotected == []
