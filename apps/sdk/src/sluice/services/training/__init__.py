"""Training, on this machine or in a cluster."""
