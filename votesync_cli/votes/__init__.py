"""What the lines of vote logs, histories and the shared file mean, for every command that shows votes. Pure.

    log line ── events.LogReader ──▶ typed event ─┬─ rounds.RoundFold ──▶ rounds ─┐
                                                  └─ elections, faults, … ────────┴─ stream.VoteStream ──▶ tail, top, who

    finished logs, histories ──── log_index ─────▶ events, rounds, messages on one time axis ──▶ explain, timeline, report

`wording` puts each event into English. Only `verify` reads the vote log by itself: a judge does not share the code that
displays what it judges.
"""
