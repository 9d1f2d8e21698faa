"""The runs of `converge` that change nothing, over a network with latency: `python -m benchmarks.wan`.

A proxy in front of sshd delays all data by half the round-trip time in each direction, and a new connection by one
round trip. It needs neither root nor netem. It loses no packets, limits no bandwidth, and has no slow start.
"""

import asyncio
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from benchmarks import fleet, measure, report
from benchmarks.fleet import BenchmarkError, Fleet
from benchmarks.measure import Run
from benchmarks.tools import Tool, all_tools


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    """Pass data on, each part `delay` seconds after its arrival."""

    def write(data: bytes) -> None:
        if not writer.is_closing():
            writer.write(data)

    try:
        while data := await reader.read(1 << 16):
            asyncio.get_running_loop().call_later(delay, write, data)
    finally:
        await asyncio.sleep(delay)
        writer.close()


async def serve(port: int, rtt: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Connect a client to `port` of the address that it called, with round trips of `rtt` seconds."""
    await asyncio.sleep(rtt)  # the handshake of TCP
    answers, requests = await asyncio.open_connection(writer.get_extra_info("sockname")[0], port)
    # Clients may end with a reset. Any other failure fails the run of the tool.
    await asyncio.gather(
        _forward(reader, requests, rtt / 2), _forward(answers, writer, rtt / 2), return_exceptions=True
    )


async def last_connections() -> None:
    """Wait until the proxy has closed its connections."""
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})


async def _measure(hosts: Fleet, tools: list[Tool], rtt: float, rounds: int) -> list[Run]:
    distant = replace(hosts, port=fleet.free_port()).sized(hosts.count)
    async with await asyncio.start_server(partial(serve, hosts.port, rtt), [*hosts.hosts.values()], distant.port):
        runs = [await asyncio.to_thread(measure.again, tool, distant) for _ in range(rounds) for tool in tools]
        await last_connections()
    return runs


@click.command()
@click.option("--hosts", "count", type=click.IntRange(1, fleet.MAX_HOSTS), default=50, show_default=True)
@click.option("--rtt", "rtts", type=click.IntRange(min=0), multiple=True, default=(20, 80), help="Milliseconds.")
@click.option(
    "--tool", "names", type=click.Choice([*all_tools(Path())]), multiple=True, default=("core", "libssh2", "pyinfra")
)
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@report.RIVALS
@report.SAVE
def main(count: int, rtts: tuple[int, ...], names: tuple[str, ...], rounds: int, rivals: Path, save: bool) -> None:
    """Measure how long a user of each tool waits for distant hosts that are in the desired state."""
    tools = [all_tools(rivals)[name] for name in names]
    try:
        versions = {name: version for tool in tools for name, version in tool.versions().items()}
        with fleet.start(count) as hosts:
            hosts.fill()
            runs = {rtt: asyncio.run(_measure(hosts, tools, rtt / 1000, rounds)) for rtt in rtts}
    except BenchmarkError as error:
        raise click.ClickException(str(error)) from error
    sheets = [replace(report.comparison(runs[rtt], count), title=f"{count} hosts, round trip {rtt} ms") for rtt in rtts]
    report.publish("wan", "Simulated hosts with latency", versions, sheets, save=save)


if __name__ == "__main__":
    main()
