"""One command per file. Each collects its inputs, calls the layers below, and returns a result. It prints only progress."""
