"""The model registry: aliases that deployments follow, and outcomes that are written back."""
