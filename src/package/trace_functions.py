"""Runs a static x86-64 program, and appends the symbol of each function that it enters to a file.

usage: trace_functions.py OUTPUT PROGRAM [ARGUMENT…]

Each function gets a breakpoint that is removed on its first hit, so the program soon runs at full speed. SIGUSR1
restores the breakpoints.
"""

import ctypes
import os
import signal
import subprocess
import sys

PEEKUSER, POKEUSER, CONT, DETACH, SETOPTIONS, TRACEME = 3, 6, 7, 17, 0x4200, 0
# Follow fork, vfork, clone and exec, and kill the program if the tracer exits.
OPTIONS = 0x2 | 0x4 | 0x8 | 0x10 | 0x100000
EVENT_EXEC, WAIT_ALL, RIP_OFFSET, BREAKPOINT = 4, 0x40000000, 128, b"\xcc"


def functions(program: str) -> list[tuple[int, int, str]]:
    """Returns the address, size and symbol of each Rust function."""
    rows = map(str.split, subprocess.check_output(["nm", "--print-size", program], text=True).splitlines())
    code = (row for row in rows if len(row) == 4 and row[2] in "tT" and row[3].startswith(("_ZN", "_R")))
    return [(int(address, 16), int(size, 16), name) for address, size, _, name in code]


def set_breakpoints(process: int, pending: set[int]) -> None:
    """Sets a breakpoint at each address, and empties the set."""
    with open(f"/proc/{process}/mem", "r+b", buffering=0) as memory:
        while pending:
            os.pwrite(memory.fileno(), BREAKPOINT, pending.pop())


def main() -> None:
    output, *command = sys.argv[1:]
    names = {address: name for address, _, name in functions(command[0])}
    ptrace = ctypes.CDLL(None).ptrace
    ptrace.argtypes, ptrace.restype = [ctypes.c_long] * 4, ctypes.c_long
    if not (child := os.fork()):
        ptrace(TRACEME, 0, 0, 0)
        os.execv(command[0], command)
    os.waitpid(child, 0)
    ptrace(SETOPTIONS, child, 0, OPTIONS)
    signal.signal(signal.SIGTERM, lambda number, _: os.kill(child, number))
    with open(f"/proc/{child}/mem", "rb", buffering=0) as memory:
        original = {address: os.pread(memory.fileno(), 1, address) for address in names}
    unarmed = set(names)
    set_breakpoints(child, unarmed)
    signal.signal(signal.SIGUSR1, lambda *_: set_breakpoints(child, unarmed))
    ptrace(CONT, child, 0, 0)
    with open(output, "a", buffering=1) as log:
        while True:
            thread, status = os.waitpid(-1, WAIT_ALL)
            if not os.WIFSTOPPED(status):
                if thread == child:
                    return
                continue
            cause, event = os.WSTOPSIG(status), status >> 16
            if cause == signal.SIGTRAP and not event:
                address = ptrace(PEEKUSER, thread, RIP_OFFSET, 0) - len(BREAKPOINT)
                with open(f"/proc/{thread}/mem", "r+b", buffering=0) as memory:
                    os.pwrite(memory.fileno(), original[address], address)
                ptrace(POKEUSER, thread, RIP_OFFSET, address)
                unarmed.add(address)
                print(names[address], file=log)
            forwarded = 0 if cause in (signal.SIGTRAP, signal.SIGSTOP) else cause
            ptrace(DETACH if event == EVENT_EXEC else CONT, thread, 0, forwarded)


if __name__ == "__main__":
    main()
