"""All mutants, in the order of the rules."""

from tests.mutants import (
    mutants_checkpoints,
    mutants_client,
    mutants_damage,
    mutants_disk,
    mutants_endings,
    mutants_log,
    mutants_members,
    mutants_memory,
    mutants_recovery,
    mutants_turns,
    mutants_votes,
)

MUTANTS = (
    *mutants_votes.MUTANTS,
    *mutants_log.MUTANTS,
    *mutants_turns.MUTANTS,
    *mutants_disk.MUTANTS,
    *mutants_members.MUTANTS,
    *mutants_checkpoints.MUTANTS,
    *mutants_damage.MUTANTS,
    *mutants_recovery.MUTANTS,
    *mutants_client.MUTANTS,
    *mutants_endings.MUTANTS,
    *mutants_memory.MUTANTS,
)
