"""Runs a program on a disk whose syncs are slow. Go and rustix make raw system calls, so this needs strace."""

import pathlib
import shlex


def with_slow_syncs(program: pathlib.Path, delay_ms: int, directory: pathlib.Path) -> pathlib.Path:
    """Writes a script that becomes `program`, so that signals reach it, and delays each of its syncs."""
    calls = "fsync,fdatasync"
    strace = f"strace -D -f --seccomp-bpf -o /dev/null -e trace={calls} -e inject={calls}:delay_enter={delay_ms}ms"

    script = directory / f"slow-{delay_ms}"
    script.write_text(f'#!/bin/sh\nexec {strace} {shlex.quote(str(program))} "$@"\n')
    script.chmod(0o755)
    return script
