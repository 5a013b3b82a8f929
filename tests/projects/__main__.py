"""Runs `votesync test` once on each project here: python -m tests.projects [--jobs 2] [--seed 0] [NAME ...]

It needs Docker with Compose. The exit code is 1 unless each correct project passes, and three of four wrong ones fail.
"""

import shutil
import sys
from pathlib import Path

from tests.support.solution_runs import measure

HERE = Path(__file__).parent
# The lines that each project appends, or its turns at a file that it rewrites.
MESSAGES = {
    "correct_anel_token": 12,
    "correct_central_counter": 12,
    "correct_coordinator_tickets": 20,
    "correct_lamport_journal": 21,
    "correct_lamport_parking": 24,
    "correct_lamport_printer": 18,
    "correct_maekawa_observatory": 29,
    "correct_maekawa_sensors": 20,
    "correct_raymond_runway": 30,
    "correct_ricart_agrawala": 12,
    "correct_ricart_bank": 18,
    "correct_ricart_library": 20,
    "correct_ricart_log": 15,
    "correct_ring_fuel": 30,
    "correct_ring_log": 16,
    "correct_suzuki_leaderboard": 24,
    "correct_suzuki_printer": 36,
    "correct_ticket_office": 16,
    "correct_tokenring_recipes": 60,
    "wrong_coordinator_auction": 21,
    "wrong_dme_bank": 18,
    "wrong_exclusao_centralizada": 15,
    "wrong_lamport_chat": 15,
    "wrong_lamport_gradebook": 18,
    "wrong_lease_balance": 15,
    "wrong_lockserver_warehouse": 24,
    "wrong_maekawa_harbour": 16,
    "wrong_ricart_cinema": 24,
    "wrong_ricart_donations": 15,
    "wrong_ricart_entries": 18,
    "wrong_ricart_guestbook": 24,
    "wrong_ring_counter": 24,
    "wrong_ring_invoices": 16,
    "wrong_ring_turns": 18,
    "wrong_ring_visits": 15,
    "wrong_suzuki_marathon": 24,
    "wrong_tokenring_irrigation": 40,
    "wrong_tp2_lamport": 20,
}


def copy_project(name, directory):
    shutil.copytree(HERE / name, directory)
    return MESSAGES[name]


if __name__ == "__main__":
    sys.exit(measure(__doc__, MESSAGES, copy_project, 0.75))
