"""The rules, each against one kind of evidence.

A rule returns the violations that it can prove and how much its evidence covers, and `check` turns that into a verdict.
"""
