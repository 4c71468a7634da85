"""Model packages for places without a model server."""
