"""Serves model packages, on an ASGI server or inside MLServer."""
