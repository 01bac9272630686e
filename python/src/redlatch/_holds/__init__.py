"""The life of a hold: its options, the acquire, the loss and the release.

_state is the one record of a granted lock. _handles and _blocks are the program's views of it.
The agent queues and renews. This group adds what only Python knows: which thread or task holds a
lock. Package _stopping stops that work after a loss.
"""
