"""How it is shown. A folder is named after the command whose output it computes and draws.

The modules beside them are shared: `page` prints any result, `terminal` adapts to the terminal, and `tui` is the base of the
full-screen views. No other package imports rich or textual.
"""
