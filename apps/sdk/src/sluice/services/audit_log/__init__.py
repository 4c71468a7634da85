"""Signs, downloads, verifies and maintains the audit log of an installation."""
