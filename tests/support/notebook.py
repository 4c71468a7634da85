"""Runs the example notebook in the kernel of any Python environment."""

import subprocess
import sys
from pathlib import Path

import nbformat
from jupyter_client.kernelspec import KernelSpec, KernelSpecManager
from jupyter_client.manager import AsyncKernelManager
from nbclient import NotebookClient

from support.house import ROOT
from support.serving.process import free_ports

NOTEBOOK = ROOT / "examples" / "notebook" / "churn.ipynb"
_CHECKS = """\
assert set(result.prediction) <= {"Yes", "No"}, result
assert [(one.model, one.outcome) for one in attempts][:1] == [(run.model.uri, "Promoted")], attempts
assert status.stable == better.model.uri, status
assert any(gate.verdict == "Safe" and gate.samples for gate in status.gates), status.gates
"""


class _OneKernel(KernelSpecManager):
    python = sys.executable

    def get_kernel_spec(self, kernel_name: str) -> KernelSpec:
        command = [self.python, "-m", "ipykernel_launcher", "-f", "{connection_file}"]
        return KernelSpec(argv=command, display_name=kernel_name, language="python")


def run_notebook(python: Path | str, folder: Path) -> dict[str, nbformat.NotebookNode]:
    """Run the notebook in an empty folder, and check that its second model was promoted.

    Args:
        python: The interpreter of an environment with Sluice and `ipykernel`.
        folder: The working directory. Local mode is stopped there, also after a failure.

    Returns:
        The executed cells by ID.
    """
    notebook = nbformat.read(NOTEBOOK, as_version=4)
    read = "attempts, status = rollout.history(), rollout.status()\n"
    notebook.cells.insert(-1, nbformat.v4.new_code_cell(read + _CHECKS, id="checks"))
    port = "from sluice.services.installation.local import control\n"
    port += f"control.DEFAULT_PORT = {free_ports(1)[0]}"
    notebook.cells.insert(0, nbformat.v4.new_code_cell(port, id="port"))
    specs = _OneKernel()
    specs.python = str(python)
    kernel = AsyncKernelManager(kernel_spec_manager=specs)
    client = NotebookClient(notebook, kernel, timeout=240, resources={"metadata": {"path": folder}})
    try:
        client.execute(cleanup_kc=True)
    finally:
        stop = [str(python), "-c", "import sluice; sluice.Client().down()"]
        subprocess.run(stop, cwd=folder, check=True)
    return {cell.id: cell for cell in notebook.cells}
