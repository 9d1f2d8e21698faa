"""One command on many sites. Dask carries the work; what happened is in the records of the sites. Begin with `run`.

    the command     order, sites, waves, skipping → run → dispatch, roster → results; history, record
    its output      display, tables, page, continuing
    the scheduler   cluster, dask_import
    a worker        station → site_process (one process per site), job_log, health
    between them    job (through the scheduler), transfer (records, through a store)

Reading a run (`FleetRun`) needs neither Dask nor fsspec. Source of the facts about Dask: docs/source/limitations.rst,
resilience.rst and distributed.yaml of dask/distributed.
"""

from runbook.fleet.reading import FleetRun

__all__ = ["FleetRun"]
