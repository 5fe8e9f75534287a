"""Persisted local resources stay on a healthy disk until their job is deleted."""

import pathlib
import shutil
import sys

import pytest
from fleet import started
from members import run, wait_until
from programs import ROOT

# Persists one file, and then notes its content at each start.
JOB_MASTER = """
import os, pathlib, sys, time
import grpc
from quorate.v1 import engine_pb2 as pb, engine_pb2_grpc

place = pathlib.Path(sys.argv[1])
broker = engine_pb2_grpc.BrokerServiceStub(grpc.insecure_channel(os.environ["QUORATE_BROKER"]))
token = [("quorate-token", os.environ["QUORATE_BROKER_TOKEN"])]

file = pathlib.Path(broker.Change(pb.EngineChange(open_resource="/local/work"), metadata=token).path, "file")
if not (place / "seen").exists():
    file.write_text("work")
    broker.Change(pb.EngineChange(persist_resource="/local/work"), metadata=token)
with open(place / "seen", "a") as seen:
    print(file.read_text() if file.exists() else "missing", file=seen)
time.sleep(7200)
"""


def seen(count):
    path = pathlib.Path("seen")
    wait_until(f"start {count} of the job", lambda: path.exists() and len(path.read_text().split()) >= count)
    return path.read_text().split()


def files(executor):
    return list(pathlib.Path(executor).glob("job-resources/*/file"))


def start_job(fleet):
    protos = ROOT / "proto/proto"
    stubs = ("--python_out=.", "--grpc_python_out=.", *protos.glob("quorate/v1/*.proto"))
    run(sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}", *stubs)
    pathlib.Path("keeper.py").write_text(JOB_MASTER)

    fleet(f"job-type register keeper -- {sys.executable} {fleet.place}/keeper.py {fleet.place}")
    fleet.apply("", id="keep", type="keeper")
    seen(1)


def stop(executor):
    executor.process.terminate()
    assert executor.process.wait() == 0


@pytest.mark.parametrize("fault", ["restart", pytest.param("outage", marks=pytest.mark.stage("extended"))])
def test_a_job_gets_its_files_back_with_their_executor(fault):
    with started() as fleet:
        executor = fleet.agent("a")
        start_job(fleet)

        if fault == "outage":
            fleet.masters[0].running.kill()
            executor.says("fenced")
            fleet.start_masters()
        else:
            stop(executor)
            fleet.agent("a")
        assert seen(2) == ["work", "work"]

        fleet("job cancel keep --watch")
        fleet("job delete keep")
        wait_until("the files are deleted", lambda: not files("a"))


@pytest.mark.parametrize("has_files", [False, True])
def test_a_copy_that_starts_while_the_original_is_down_does_not_cost_it_its_files(has_files):
    with started() as fleet:
        executor = fleet.agent("a")
        fleet.apply(id="earlier", command="true")
        shutil.copytree("a", "b")
        if has_files:
            pathlib.Path("b/job-resources/1-1").mkdir(parents=True)
        start_job(fleet)
        stop(executor)

        fleet.agent("b")
        assert seen(2) == ["work", "missing"]
        executor = fleet.agent("a")
        marks = [pathlib.Path(name, "executor") for name in "ab"]
        wait_until("one has a new id", lambda: marks[0].read_text() != marks[1].read_text())
        assert pathlib.Path("a/job-resources/kept").exists() == has_files

        # This one belongs to no job, so its deletion shows that the executor has cleaned up.
        stop(executor)
        leftover = pathlib.Path("a/job-resources/1-2")
        leftover.mkdir()
        fleet.agent("a")
        wait_until("the executor cleans up", lambda: not leftover.exists())
        assert files("a")
