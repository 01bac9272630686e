"""Gives a job any free one of several resources, such as GPUs or accounts.

Write `with free_gpu() as gpu:` around the job. The GPU is free again when the block ends, also
after an exception or a crash. A killed container keeps its GPU for up to 30 s.

If a long outage of the store ends the lock, another job can get the same GPU, so the process is
killed. Run it under a supervisor that restarts it.

A semaphore makes jobs wait in order until a GPU is free, but does not say which GPU. Each GPU
therefore has its own lock too. Before you add a GPU, read "A limit that changes" in
docs/python/features.md. Rename only the semaphore, not the locks of the GPUs.

Give every container on a machine the same MACHINE_NAME, such as the name of its Kubernetes node. Do
not use the host name: it differs in each container, so two jobs would get the same GPU.
"""

import contextlib
import os
import time
from collections.abc import Iterator

import redlatch

GPUS = ["0", "1"]
POOL = "gpus/" + os.environ["MACHINE_NAME"]  # omit the machine for resources that all hosts share


@contextlib.contextmanager
def free_gpu() -> Iterator[str]:
    slot = redlatch.lock(POOL, slots=len(GPUS), on_lost="kill")
    with slot, contextlib.ExitStack() as locks:
        while True:
            for gpu in GPUS:
                try:
                    locks.enter_context(redlatch.lock(f"{POOL}/{gpu}", wait=0, on_lost="kill"))
                except redlatch.LockHeld:
                    continue
                yield gpu
                return
            time.sleep(0.1)  # a crashed job's slot can be freed before its GPU
