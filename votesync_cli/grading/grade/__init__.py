"""`votesync grade`: the scenarios, the code that plays them, and the judge that decides which promises were kept."""
