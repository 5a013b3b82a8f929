"""What `verify` says about its rules, derived from their declarations so that a new rule changes no test."""

import re

from votesync_cli.verify.promises import RULES

LISTED_RULES = [name for name, rule in RULES.items() if rule.is_always_listed]
BUILT_IN_RULES = [name for name in LISTED_RULES if RULES[name].needs_of_custom_nodes]
PASSES_ALL = f" {len(LISTED_RULES)} rules hold"


def rules_needing(*evidence):
    """Return the listed rules that need any of this evidence."""
    return [name for name in LISTED_RULES if RULES[name].needs in evidence]


def passes_all_but(*rules):
    """Return the words for a file that passes all rules except these."""
    return f"; {len(LISTED_RULES) - len(rules)} rules hold"


def passes_without(*evidence):
    """Return the words for a correct file outside a project that was checked without this evidence."""
    return f"{passes_all_but(*rules_needing(*evidence))}, but only the text"


def list_failed_rules(said):
    """Return the rules that fail in the table which `verify` has printed."""
    return re.findall(r"(?m)^(?:rule )?([a-z-]+):? +FAIL\b", said)
