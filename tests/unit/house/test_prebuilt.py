"""A failed or interrupted micromamba leaves nothing that affects the next installation."""

import signal
import subprocess
from pathlib import Path

import pytest
from support.house import ROOT

INSTALL = 'mkdir -p "$5/bin"; install /bin/true "$5/bin/kubectl"; install /bin/true "$5/bin/helm"'
SCRIPT = """
NODE_SOURCE=$PWD
for part in settings message prebuilt build; do . "parts/$part.sh"; done
build_program() { echo "compiled $1"; }
build kubectl helm
"""


def install_with(micromamba: str, home: Path, **more: str) -> subprocess.CompletedProcess[str]:
    """Install kubectl and helm in a new process group, with a script for micromamba."""
    (home / "micromamba").write_text(f"#!/bin/sh\necho called\n{micromamba}\n")
    (home / "micromamba").chmod(0o755)
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", SCRIPT],
        cwd=ROOT / "tools" / "node",
        env={"PATH": f"{home}:/usr/bin:/bin", "SLUICE_NODE_HOME": str(home)} | more,
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    )


def test_ctrl_c_stops_the_build_even_if_micromamba_reports_success(tmp_path):
    done = install_with(f"trap '' INT; {INSTALL}; kill -INT 0", tmp_path)
    assert (done.returncode, done.stdout) == (-signal.SIGINT, "")
    done = install_with(INSTALL, tmp_path)
    assert (done.returncode, done.stdout, done.stderr.count("called")) == (0, "", 1)


@pytest.mark.parametrize("micromamba", ["exit 1", 'mkdir -p "$5"'])
def test_a_failed_installation_is_tried_once_per_build(micromamba, tmp_path):
    done = install_with(micromamba, tmp_path)
    assert done.stdout.splitlines() == ["compiled kubectl", "compiled helm"]
    assert done.stderr.count("called") == 1
    assert install_with(INSTALL, tmp_path).stdout == ""


def test_a_selected_kubernetes_is_compiled_instead(tmp_path):
    done = install_with(INSTALL, tmp_path, SLUICE_NODE_KUBERNETES="v1.99.2")
    assert done.stdout == "compiled kubectl\n"
