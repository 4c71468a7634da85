"""Access to an installation on Kubernetes, for commands that take `--namespace`."""
