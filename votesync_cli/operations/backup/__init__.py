"""Backups: `creation` makes one, `restoration` prepares a project from one, and `archive` has their format."""
