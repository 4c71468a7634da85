"""Records what the operator observes and decides in the audit log."""
