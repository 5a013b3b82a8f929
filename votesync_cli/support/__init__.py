"""Small tools that every folder uses: other programs, the operating system, the debug log, and parsers of plain values."""
