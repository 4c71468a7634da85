"""The Kubernetes API client, resource kinds and errors shared by all Sluice packages."""
