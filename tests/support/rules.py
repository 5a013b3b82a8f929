"""What `verify` says about its rules, derived from their declarations so that a new rule changes no test."""

from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import MAX_NAMED_RULES

LISTED_RULES = [name for name, rule in RULES.items() if rule.is_always_listed]
BUILT_IN_RULES = [name for name in LISTED_RULES if RULES[name].needs_of_custom_nodes]
PASSES_ALL = f"passes {len(LISTED_RULES)} rules"


def rules_needing(*evidence):
    """Return the listed rules that need any of this evidence."""
    return [name for name in LISTED_RULES if RULES[name].needs in evidence]


def passes_all_but(*rules):
    """Return the words for a file that passes all rules except these."""
    return f"passes {len(LISTED_RULES) - len(rules)} of {len(LISTED_RULES)} rules"


def name_unchecked(rules):
    """Return the words for rules that lack all of their evidence."""
    return f"{len(rules)} were not checked" if len(rules) > MAX_NAMED_RULES else f"not checked: {', '.join(rules)}"


def passes_without(*evidence):
    """Return the words for a correct file that was checked without this evidence."""
    rules = rules_needing(*evidence)
    return f"{passes_all_but(*rules)}; {name_unchecked(rules)}"
