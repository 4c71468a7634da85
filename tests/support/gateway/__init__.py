"""The gateway, its clients and identity providers."""
