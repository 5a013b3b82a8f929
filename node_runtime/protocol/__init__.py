"""The formats of everything that is sent or stored. The command line uses the same code."""
