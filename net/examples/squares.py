"""A job type in Python: a worker for each number in the job's `config` squares it, and the JobMaster adds them up.

    pip install grpcio grpcio-tools
    python -m grpc_tools.protoc -I proto/proto --python_out=net/examples --grpc_python_out=net/examples proto/proto/quorate/v1/*.proto
    quorate job-type register squares -- "$(command -v python)" $PWD/net/examples/squares.py
"""

import os
import time

import grpc
from quorate.v1 import engine_pb2 as engine
from quorate.v1 import engine_pb2_grpc, records_pb2

broker = engine_pb2_grpc.BrokerServiceStub(grpc.insecure_channel(os.environ["QUORATE_BROKER"]))
token = [("quorate-token", os.environ["QUORATE_BROKER_TOKEN"])]


def change(**what: object) -> None:
    broker.Change(engine.EngineChange(**what), metadata=token)


def plan(numbers: list[bytes]) -> None:
    if len(numbers) > 1000:
        return change(fail="this reads only one page of workers: give it at most 1000 numbers")
    for place, number in enumerate(numbers):
        change(start_worker=engine.NewWorker(name=f"square-{place}", config=number))
    while True:
        workers = broker.Query(engine.EngineQuery(workers=""), metadata=token).workers
        states = {worker.state for worker in workers}
        if states <= {records_pb2.JOB_STATE_FINISHED}:
            return change(detail=b"%d" % sum(int(worker.detail) for worker in workers))
        if states & {records_pb2.JOB_STATE_FAILED, records_pb2.JOB_STATE_CANCELED}:
            return change(fail="a worker has not finished")
        time.sleep(0.25)


job = broker.GetAssignment(engine.GetAssignmentRequest(), metadata=token).job
if job.worker:
    change(detail=b"%d" % int(job.config) ** 2)
else:
    plan(job.config.split())
