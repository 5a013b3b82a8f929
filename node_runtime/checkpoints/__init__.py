"""Background tasks for checkpoints and repairs, run in small parts between the steps of the core.

See docs/guides/operating.md#compact-the-journals.
"""
