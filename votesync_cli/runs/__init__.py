"""Finds a run (`locate`), opens its evidence (`case`), and records, packs and prunes runs."""
