"""What the scripts for a class in examples/ share: the students' folders, and the table of their results.

Teachers copy such a script by itself, and keep it when they upgrade. So the names that it imports have to keep working.
"""
