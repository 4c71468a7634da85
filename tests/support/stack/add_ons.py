"""What a platform team runs alongside Sluice. `tools/node/node build add-ons` builds it."""

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from sluice_core.local.process import Process

from support.eventually import eventually
from support.house import ROOT
from support.kube.control_plane import programs
from support.stack.image_pod import NODE, kubectl
from support.stack.installation import REAL_SELDON, take_away

MODULE = ROOT / "tools" / "node" / "modules" / "add-ons"
LOGS = ROOT / "build" / "e2e"
NAMESPACES = ("shop", "bank", "traefik", "cert-manager", "argocd", "flux-system")
"""The namespaces that tests create, in addition to those of the stack."""
BASE = "python:3.11-slim-bookworm"


def find_program(name: str) -> str:
    """Find a program that the node has built, or else one in PATH."""
    found = shutil.which(name, path=os.pathsep.join((str(programs()), os.environ["PATH"])))
    assert found, f"there is no {name}: see docs/internals/operations-testing.md"
    return found


def find_source(module: str) -> Path:
    """The folder of a Go module, in the version that was built."""
    release = (MODULE / "go.mod").read_text().partition("\ngo ")[2].split()[0]
    command = ("go", "list", "-m", "-f", "{{.Dir}}", module)
    environment = os.environ | {"GOTOOLCHAIN": f"go{release}"}
    return Path(subprocess.check_output(command, cwd=MODULE, env=environment, text=True).strip())


def install_kinds(*files: Path) -> None:
    """Install CustomResourceDefinitions from files or folders."""
    kubectl("apply", "--server-side", "--force-conflicts", *(f"--filename={one}" for one in files))
    # `kubectl wait` fails on a kind that has no conditions yet
    states = ("--no-headers", "-o=custom-columns=:.status.acceptedNames.kind")
    eventually(lambda: "<none>" not in kubectl("get", "crd", *states), every=0.5)


def build_image(reference: str, folder: Path, dockerfile: str, *copied: str) -> None:
    """Build an image with these programs next to its Dockerfile, and load it into the node."""
    folder.mkdir()
    (folder / "Dockerfile").write_text(dockerfile)
    for name in copied:
        shutil.copy(find_program(name), folder)
    subprocess.run([NODE, "image", folder, reference], check=True)
    shutil.rmtree(folder)


@contextmanager
def running(name: str, *command: str, env: Mapping[str, str] | None = None) -> Iterator[None]:
    """A program on this machine, with its log in build/e2e."""
    log = LOGS / f"{name}.log"
    log.unlink(missing_ok=True)
    variables = (f"{key}={value}" for key, value in (env or {}).items())
    process = Process(["/usr/bin/env", *variables, *command], log)
    try:
        yield
        assert not process.ended(), f"{name}: {process.exit_reason()}"
    finally:
        process.close(grace_seconds=10)


@contextmanager
def enforcing_policies(kubeconfig: Path) -> Iterator[None]:
    """Enforce NetworkPolicies during the block."""
    inside = (find_program("ip"), "netns", "exec", "sluice-node")
    with running("network-policies", *inside, find_program("network-policies"), str(kubeconfig)):
        yield


def empty_cluster() -> None:
    """Remove the test namespaces, and Sluice's kinds, roles and policies."""
    if REAL_SELDON in os.environ:
        return
    _delete_ours("validatingadmissionpolicybindings,validatingadmissionpolicies")
    take_away(*NAMESPACES)
    _delete_ours("clusterrolebindings,clusterroles,customresourcedefinitions")


def _delete_ours(kinds: str) -> None:
    if names := [one for one in kubectl("get", kinds, "-o=name").split() if "sluice" in one]:
        kubectl("delete", *names)
