"""The slow test: it holds a node while that node uses the file, and sees whether another one gets in.

`machine` decides, `turns` tells the turns apart, and `run` drives both with the events of `tracer` or `lease_observer`.
`turn_gate` and `stop` do the same for the end of the test.
"""
