"""A teacher's tools: `grade/` tests one program, `classroom/` a whole class, and `compare/` measures programs side by side."""
