"""Runs `metrics_api.py` on the node, where it replaces prometheus-adapter."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import yaml

from support.house import ROOT, version
from support.stack.image_pod import STRICT, kubectl
from support.stack.installation import NAMESPACE, Stack
from support.stack.metrics_api import API, PORT

GROUP, VERSION = API.split("/")
API_SERVICE = f"{VERSION}.{GROUP}"


@contextmanager
def serve_metrics(stack: Stack) -> Iterator[None]:
    """Start the fake metrics server and register it as the external metrics API."""
    name = "metrics-api"
    values = yaml.safe_load((ROOT / "helm" / "prometheus" / "adapter.values.yaml").read_text())
    command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout -".split()
    files = {
        "values.json": json.dumps(values),
        "tls.pem": subprocess.run(command, capture_output=True, text=True, check=True).stdout,
        "main.py": (ROOT / "tests" / "support" / "stack" / "metrics_api.py").read_text(
            encoding="utf-8"
        ),
    }
    container = {
        "name": name,
        "image": f"sluice-operator:{version()}",
        "command": ["python", "/config/main.py"],
        "securityContext": STRICT,
        "volumeMounts": [{"name": name, "mountPath": "/config"}],
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": name, "secret": {"secretName": name}}],
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 1,
    }
    head = {"apiVersion": "v1", "metadata": {"name": name, "labels": {"app": name}}}
    stack.apply(head | {"kind": "Secret", "stringData": files})
    stack.apply(head | {"kind": "Pod", "spec": pod})
    stack.apply(
        head | {"kind": "Service", "spec": {"selector": {"app": name}, "ports": [{"port": PORT}]}}
    )
    spec = {
        "group": GROUP,
        "version": VERSION,
        "service": {"namespace": NAMESPACE, "name": name, "port": PORT},
        "insecureSkipTLSVerify": True,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    kind = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
    stack.apply(kind | {"metadata": {"name": API_SERVICE}, "spec": spec})
    try:
        kubectl("wait", "apiservice", API_SERVICE, "--for=condition=Available", "--timeout=2m")
        yield
    finally:
        kubectl("delete", "apiservice", API_SERVICE)
        kubectl("delete", "pod,service,secret", name, "-n", NAMESPACE)
