"""Lock names that are built from text or from the arguments of a decorated function.

A name must be the same in every process and, for escape, in Go. This group never calls the agent.

_template prints each field, _sets orders its sets, and _checks decides whether the text identifies
the value. _decorate and the cache decide what a flaw means for a lock, a job or an entry.
"""
