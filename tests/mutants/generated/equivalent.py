"""The generated mutants that cannot change any behavior, each with its reason. These judgements are model-labelled."""

EQUIVALENT = {}
