"""The whole stack on the node."""
