"""These tests run in the serving environment: `packages/serving/.venv/bin/pytest tests/serving`.

The root environment has no MLServer and collects nothing here; pytest ends with an error if the
serving environment collects nothing either.
"""

from importlib.util import find_spec

from support.serving.hosts import host, snapshot  # noqa: F401 - fixtures

collect_ignore_glob = [] if find_spec("mlserver") else ["*"]
