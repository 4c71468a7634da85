"""Programs that run in the Pods of a cluster."""
