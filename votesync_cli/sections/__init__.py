"""The critical sections that nodes of the user's print, for the checker and the displays alike. Does no I/O."""
