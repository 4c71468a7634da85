"""Keys, signed in-toto statements, package signatures and stage statements."""
