"""Full-screen views with keys: the only importer of textual."""
