"""Terminal output. This is the only package that imports rich and textual."""
