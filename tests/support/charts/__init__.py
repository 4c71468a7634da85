"""Helm charts, Dockerfiles and GitOps tools."""
