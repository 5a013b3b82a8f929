"""Decodes vote logs, histories and the shared file for the commands that show votes. Does no I/O.

    log line ── events.LogReader ──▶ event ─┬─ rounds.RoundAssembler ──▶ rounds ─┐
                                            └─ elections, faults, … ─────────────┴─ stream.VoteStream ──▶ tail, top, who

    finished logs, histories ── log_index ──▶ events, rounds and messages on one time axis ──▶ explain, timeline, report

`fault_history` says when each node was down and each fault held in a recording, and `incidents` and `outages` what that caused.
`wording` merges the reports of an event. `verify` has its own reader of the vote log, so that a bug in a display cannot
change a verdict.
"""
