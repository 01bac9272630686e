"""Stops the work of a block whose lock was lost.

A block stops in two steps, as a command does with TERM and KILL. The agent reports a loss before
the lease ends, and says until when nobody else can get the lock. With the default settings:

    0 s      The agent reports the loss: an outage, max_hold, or a break without --now.
             First step: the block stops only between two iterations of its outermost loop, where
             no item is half done.
    3.5 s    Second step: the block stops wherever it safely can. The subprocess that it awaits is
             killed. A call into a library may still return.
    4.5 s    That call is interrupted too.
    5 s      The lease can end, and another holder can begin.

If the lock is already gone, or the agent has exited, the second step begins at once. It also begins
when the first has raised its exception. With a shorter margin, a library's call gets less time.

Ordinary code can swallow an exception, so each step repeats it until the block exits. Code that
handles the exception gets 3 s to clean up.

    _stopper       the times of both steps, and of the repetitions
    _first_step    the end of an iteration, for both kinds of block
    _interrupt     a with block, which gets an exception from _exceptions
    _cancel        an async with block; _cancel_term adds a leader's other tasks
    _delegated     the subprocesses and executors that work for a block
    _abandoned     the calls in threads that outlast a canceled task
    _outcome       what the exception that ended a block means for its job
    _libraries     everything that the other modules assume about a library

_extent, _bytecode, _tracing and _awaiting find where a thread or a task is. Nothing is traced until
a lock is lost. See decision 51.
"""
