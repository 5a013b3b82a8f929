"""Finds a run (`locate`), opens its evidence (`evidence`), and records, packs and prunes runs."""
