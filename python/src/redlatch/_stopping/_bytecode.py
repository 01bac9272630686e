"""Finds a function's with statements and loops, and the places where it can get an exception."""

import dis
from collections import defaultdict
from functools import cached_property, lru_cache
from itertools import pairwise
from types import CodeType
from typing import NamedTuple

# These instructions can come between a call and the try statement that undoes it.
_BEFORE_TRY = "POP_TOP", "STORE_FAST", "STORE_NAME", "NOP"
_WITHOUT_EFFECT = "EXTENDED_ARG", "NOT_TAKEN"

# The next instruction does not follow these.
_JUMPS = "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT"
_EXITS = "RETURN_VALUE", "RAISE_VARARGS", "RERAISE"


class Loop(NamedTuple):
    """A for or while statement, or a comprehension's clause, as the offsets of its instructions."""

    start: int  # each iteration begins here
    jumps: frozenset[int]  # each goes back to the start
    body: frozenset[int]  # each can lead to another iteration

    @property
    def points(self) -> frozenset[int]:
        """The instructions that show the end of one iteration and the start of another."""
        return self.jumps | {self.start}


class HandlerEnds(NamedTuple):
    """The offsets at which a function's exception handlers end."""

    after: frozenset[int]  # each follows a handler

    # A handler's return, break or continue can lead straight to an __exit__ or a finally clause.
    # Only its own last instruction is then safe.
    last: frozenset[int]


class Bytecode:
    """The instructions of a function. An offset identifies each instruction and each handler."""

    def __init__(self, code: CodeType) -> None:
        self._instructions = list(dis.get_instructions(code))
        self._names = {each.offset: each.opname for each in self._instructions}
        self._handlers: dict[int, int] = {}  # the innermost exception handler of each offset
        for entry in dis.Bytecode(code).exception_entries:  # type: ignore[attr-defined]
            self._handlers.update(dict.fromkeys(range(entry.start, entry.end), entry.target))
        self.offsets = frozenset(self._names)

    @cached_property
    def safe_points(self) -> frozenset[int]:
        """The instructions before which an exception skips no finally clause or __exit__."""
        ends = self.handler_ends
        return ends.after.union(ends.last, self._points_after_calls(), self._points_in_loops())

    @cached_property
    def handler_ends(self) -> HandlerEnds:
        """A safe point at the end of each handler that does not pass its exception on."""
        after, last = set(), set()
        for index, end in enumerate(self._instructions):
            if end.opname != "POP_EXCEPT":
                continue
            preceding, following = self._instructions[index - 1], self._instructions[index + 1]
            if following.opname == "RERAISE":
                continue
            enclosing = set(self.handlers(end.offset))
            if set(self.handlers(following.offset)) == enclosing:
                after.add(following.offset)
            elif set(self.handlers(preceding.offset)) > enclosing:
                last.add(preceding.offset)
        return HandlerEnds(frozenset(after), frozenset(last))

    @cached_property
    def loops(self) -> list[Loop]:
        """The loops. Each precedes those that it contains."""
        jumps = defaultdict(set)
        for each in self._instructions:
            if each.opname == "JUMP_BACKWARD":
                jumps[each.argval].add(each.offset)
        predecessors = self._predecessors()
        loops = []
        for start, ends in jumps.items():
            # A handler is compiled after the rest of its function, so a body is not one range.
            body, pending = {start}, list(ends)
            while pending:
                if (offset := pending.pop()) not in body:
                    body.add(offset)
                    pending += predecessors[offset]
            # A handler's jump back to the code after it can be reached without passing that code.
            if 0 not in body:
                traced_jumps = frozenset(map(self._with_prefix, ends))
                loops.append(Loop(start, traced_jumps, frozenset(body)))
        return sorted(loops, key=lambda loop: len(loop.body), reverse=True)

    @cached_property
    def loop_points(self) -> frozenset[int]:
        """The points of all loops."""
        return frozenset().union(*(loop.points for loop in self.loops))

    def _predecessors(self) -> dict[int, list[int]]:
        """Return, for each instruction, those that can run directly before it."""
        predecessors = defaultdict(list)
        for each, following in pairwise(self._instructions):
            if each.opname not in (*_JUMPS, *_EXITS):
                predecessors[following.offset].append(each.offset)
        for each in self._instructions:
            for target in each.jump_target, self._handlers.get(each.offset):
                if target is not None:
                    predecessors[target].append(each.offset)
        return predecessors

    def _with_prefix(self, offset: int) -> int:
        """Return the offset at which a tracer sees an instruction: that of its first prefix."""
        while self._names.get(offset - 2) == "EXTENDED_ARG":
            offset -= 2
        return offset

    def handlers(self, offset: int) -> list[int]:
        """Return the exception handlers that protect an instruction, innermost first."""
        handler = self._handlers.get(offset)
        return [] if handler is None else [handler, *self.handlers(handler)]

    def is_in_statement(self, offset: int, entry: int) -> bool:
        """Report whether the instruction at entry enters a with statement around the offset."""
        following = min((each for each in self._names if each > entry), default=entry)
        if self._names.get(entry) == "SEND":  # async with awaits the result of its call
            ends = (each for each, name in self._names.items() if name == "END_SEND")
            following = min(each for each in ends if each > entry) + 2
        statement = self._handlers.get(following)
        is_entry = statement not in self.handlers(entry) and self._calls_exit(statement)
        return is_entry and statement in self.handlers(offset)

    def with_variables(self, offset: int) -> list[str]:
        """Return the variable after `as` in each with statement around an instruction."""
        variables = []
        for statement in filter(self._calls_exit, self.handlers(offset)):
            body = (each for each in self._instructions if each.opname != "EXTENDED_ARG")
            first = next(each for each in body if self._handlers.get(each.offset) == statement)
            if first.opname.startswith("STORE_"):
                variables.append(first.argrepr.partition(",")[0])  # it can also name a load
        return variables

    def _calls_exit(self, handler: int | None) -> bool:
        """Report whether a handler is that of a with statement."""
        return handler is not None and self._names.get(handler + 2) == "WITH_EXCEPT_START"

    def _points_after_calls(self) -> list[int]:
        """Return an offset after each call, unless the call's handlers end with the call.

        There is none after an acquire whose result is used, because a test precedes its try.
        """
        points = []
        names_acquire = False  # an instruction has done so since the previous call
        for index, call in enumerate(self._instructions):
            if not call.opname.startswith("CALL") or "INTRINSIC" in call.opname:
                names_acquire = names_acquire or _loads_acquire(call)
                continue
            is_acquire, names_acquire = names_acquire, False
            if is_acquire and self._instructions[index + 1].opname != "POP_TOP":
                continue
            handlers = set(self.handlers(call.offset))
            candidates = []
            for following in self._instructions[index + 1 :]:
                if handlers.issubset(self.handlers(following.offset)):
                    candidates.append(following.offset)
                if following.opname not in _BEFORE_TRY:
                    break
            points += candidates[-1:]
        return points

    def _points_in_loops(self) -> list[int]:
        """Return an offset near the end of each loop's iteration.

        A final test and its jump can lack the loop's handlers.
        """
        points = []
        steps = [each for each in self._instructions if each.opname not in _WITHOUT_EFFECT]
        for index, jump in enumerate(steps):
            is_backward_jump = "JUMP" in jump.opname and jump.argval <= jump.offset
            if not is_backward_jump or jump.opname == "JUMP_BACKWARD_NO_INTERRUPT":
                continue
            follows_test = steps[index - 1].opname.startswith("POP_JUMP")
            offset = steps[index - 2].offset if follows_test else jump.offset
            points.append(self._with_prefix(offset))
        return points


def _loads_acquire(instruction: dis.Instruction) -> bool:
    return instruction.opname == "LOAD_ATTR" and instruction.argval == "acquire"


@lru_cache
def of(code: CodeType) -> Bytecode:
    """Return the analysis of a function's code."""
    return Bytecode(code)
