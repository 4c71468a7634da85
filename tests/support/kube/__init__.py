"""Real and in-memory Kubernetes API servers."""
