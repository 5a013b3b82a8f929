"""`votesync test`: runs copies of a solution, first calm and then slow."""
