import subprocess
import sys

import pytest
from sluice_serving.asgi.settings import ServerSettings, read_settings
from sluice_serving.errors import SettingsError
from support.messages import raises


@pytest.mark.slow
@pytest.mark.parametrize("module", ["sluice_serving.launcher", "sluice.services.server.process"])
def test_the_processes_of_local_mode_start_without_the_largest_libraries(module):
    program = f"import sys, {module}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"mlflow", "mlserver", "pandas", "pyarrow", "sklearn"}.isdisjoint(loaded)


@pytest.mark.parametrize(
    "content",
    [None, b"{", b'{"http_port": 99999}', "{}".encode("utf-16")],
    ids=["missing", "cut", "port", "utf-16"],
)
def test_invalid_settings_are_reported_with_their_file(tmp_path, content):
    path = tmp_path / "settings.json"
    if content:
        path.write_bytes(content)
    with raises(SettingsError, "InvalidSettings", path):
        read_settings(path, ServerSettings)
