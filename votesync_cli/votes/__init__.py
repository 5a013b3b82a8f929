"""Reads what a cluster logs or left behind, once, for every command that shows votes.

    log line ── events.LogReader ──▶ typed event ─┬─ rounds.RoundFold ──▶ rounds ─┐
                                                  └─ elections, faults, … ────────┴─ stream.VoteStream ──▶ tail, top, who

    finished logs, histories ── recorded.recorded ──▶ events, rounds, messages on one time axis ──▶ explain, timeline, report

`wording` puts each event into English. Only `verify` reads the vote log by itself: a judge does not share the code that
displays what it judges.
"""
