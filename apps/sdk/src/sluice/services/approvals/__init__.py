"""Reviews of the models that wait for approval, and the decisions about them."""
