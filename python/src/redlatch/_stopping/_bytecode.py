"""Finds the with statements of a function, and the places where it can safely get an exception."""

import dis
from functools import lru_cache
from types import CodeType

# These instructions can come between a call and the try statement that undoes it.
_BEFORE_TRY = "POP_TOP", "STORE_FAST", "STORE_NAME", "NOP"
_WITHOUT_EFFECT = "EXTENDED_ARG", "NOT_TAKEN"


class Bytecode:
    """The instructions of a function. An offset identifies each instruction and each handler."""

    def __init__(self, code: CodeType) -> None:
        self._instructions = list(dis.get_instructions(code))
        self._names = {each.offset: each.opname for each in self._instructions}
        self._handlers: dict[int, int] = {}  # the innermost exception handler of each offset
        for entry in dis.Bytecode(code).exception_entries:  # type: ignore[attr-defined]
            self._handlers.update(dict.fromkeys(range(entry.start, entry.end), entry.target))
        self.safe_points = {*self._points_after_calls(), *self._points_in_loops()}

    def handlers(self, offset: int) -> list[int]:
        """Return the exception handlers that protect an instruction, innermost first."""
        handler = self._handlers.get(offset)
        return [] if handler is None else [handler, *self.handlers(handler)]

    def is_in_statement(self, offset: int, entry: int) -> bool:
        """Report whether the instruction at entry enters a with statement around the offset."""
        following = min((each for each in self._names if each > entry), default=entry)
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
            while self._names.get(offset - 2) == "EXTENDED_ARG":  # a tracer sees only the prefix
                offset -= 2
            points.append(offset)
        return points


def _loads_acquire(instruction: dis.Instruction) -> bool:
    return instruction.opname == "LOAD_ATTR" and instruction.argval == "acquire"


@lru_cache
def of(code: CodeType) -> Bytecode:
    """Return the analysis of a function's code."""
    return Bytecode(code)
