"""Runs a process under Valgrind's tools, and reads what they have counted."""

import pathlib
import re
import shutil
from collections import Counter

from members import Running, run
from programs import TOOLS

PROGRAMS = TOOLS / "valgrind/bin"
PATIENCE_SECONDS = 300
# The functions that Rust calls for new memory. Those of the allocator behind them change with its version.
ALLOCATES = re.compile(r"__rustc::__rust_(alloc|alloc_zeroed|realloc)$")


def callgrind(directory: pathlib.Path) -> list[str]:
    """The words before a program, for `begin` and `counted`."""
    return [
        # Each byte of a `rep movsb` would count as an instruction.
        *(
            "env",
            "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff",
        ),
        *(
            f"{PROGRAMS}/valgrind",
            "--tool=callgrind",
            "--collect-systime=yes",
            "--compress-strings=no",
        ),
        *(f"--callgrind-out-file={directory}/%p", f"--vgdb-prefix={directory}/vgdb"),
    ]


def dhat(directory: pathlib.Path) -> list[str]:
    """The words before a program, for `copied_bytes`."""
    return [
        f"{PROGRAMS}/valgrind",
        "--tool=dhat",
        "--mode=copy",
        "--num-callers=2",
        "--vgdb=no",
        f"--dhat-out-file={directory}/%p",
    ]


def tell(running: Running, directory: pathlib.Path, *words: str) -> None:
    run(
        PROGRAMS / "vgdb",
        f"--vgdb-prefix={directory}/vgdb",
        f"--pid={running.process.pid}",
        *words,
        seconds=PATIENCE_SECONDS,
    )


def dump(running: Running, directory: pathlib.Path) -> pathlib.Path:
    """Has the counts since the last dump written, and returns their file."""
    tell(running, directory, "dump")
    [dumped] = directory.glob(f"{running.process.pid}.*")
    return dumped


def begin(running: Running, directory: pathlib.Path) -> None:
    """Forgets the counts so far.

    Callgrind counts from the start of the process. Switched on here, it would translate all code anew: a master
    then stalls until its peers connect again, and that would be counted.
    """
    # Callgrind's `zero` would keep the system calls.
    dump(running, directory).unlink()


def counted(running: Running, directory: pathlib.Path, profile: pathlib.Path) -> Counter[str]:
    """The counts since `begin`. Keeps the whole profile under this name."""
    shutil.copy(dump(running, directory), profile)

    counts: Counter[str] = Counter()
    callee = ""

    for line in profile.read_text().splitlines():
        if line.startswith("cfn="):
            callee = line.removeprefix("cfn=")
        elif line.startswith("calls=") and ALLOCATES.match(callee):
            counts["allocations"] += int(line.removeprefix("calls=").split()[0])
        elif line.startswith("calls=") and callee.startswith("clock_gettime"):
            # Only under Valgrind does reading a clock take a system call.
            counts["system calls"] -= int(line.removeprefix("calls=").split()[0])
        elif line.startswith("totals:"):
            counts["instructions"] += int(line.split()[1])
            counts["system calls"] += int(line.split()[2])

    assert counts["allocations"], f"{profile} names no call of the allocator: the program needs its symbols"
    return counts


def copied_bytes(running: Running) -> int:
    """Waits for the end of the process, and returns the bytes of all its calls of `memcpy` and `memmove`."""
    running.process.wait(PATIENCE_SECONDS)
    total = re.search(r"Total: +([\d,]+) bytes", running.output())
    assert total, running.output()
    return int(total[1].replace(",", ""))
