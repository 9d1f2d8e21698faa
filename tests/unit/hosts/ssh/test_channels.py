"""Channels that end while data arrives, or whose connection breaks, on SSH servers of the loopback."""

import os
import time

import paramiko
import pytest

from runbook._util.concurrency import poll
from runbook.errors import BackupError, HostUnreachable
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.shell import Piece
from runbook.hosts.ssh.streams import Dialogue, read_stream, serving, write_stream


def fail_to_send(session, monkeypatch, kind):
    """Let the messages of a kind fail, while paramiko still takes the connection for active."""
    session.connect(time.monotonic() + 60)
    transport = session._transport
    send = transport._send_user_message

    def breaking(message):
        if message.asbytes()[0] != kind:
            return send(message)
        raise EOFError

    monkeypatch.setattr(transport, "_send_user_message", breaking)


def test_output_during_a_close_leaves_the_connection_open(server, session, monkeypatch):
    """Any descriptor that the close frees is followed by output, as it can be from paramiko's thread."""
    dialogue = Dialogue(session, "cat", "echo", silence=60, exclusive=False)
    assert dialogue.send(b"x")
    assert dialogue.receive() == b"x"
    close = os.close

    def close_and_feed(descriptor):
        close(descriptor)
        dialogue._stream._channel.in_stderr_buffer.feed(b"late")

    with monkeypatch.context() as patch:
        patch.setattr(os, "close", close_and_feed)
        dialogue._stream._channel.close()
    assert b"".join(read_stream(session, "echo next", "next")) == b"next\n"
    assert server.connections == 1


def test_scripts_and_streams_ask_for_no_descriptor(session, monkeypatch):
    monkeypatch.delattr(paramiko.Channel, "fileno")
    assert session.execute([Piece("0", "true")], time.monotonic() + 60).done
    assert write_stream(session, "cat", [b"x"], "write") == "x"


def test_reading_one_output_does_not_hide_the_other():
    channel = paramiko.Channel(1)
    arrival = channels.Arrival(channel)
    channel.in_buffer.feed(b"out")
    channel.in_stderr_buffer.feed(b"err")
    assert channel.recv(10) == b"out"
    assert arrival.take(0)
    assert not arrival.take(0)


def test_the_end_of_a_connection_is_an_arrival(server, session):
    channel = session.start("", time.monotonic() + 60)
    arrival = channels.Arrival(channel)
    server.drop()
    assert arrival.take(60)
    assert poll(lambda: channel.closed, seconds=60, interval=0.01)


def test_a_failed_close_does_not_replace_the_error(session, monkeypatch):
    def damaged():
        yield b"x"
        raise BackupError("damaged")

    fail_to_send(session, monkeypatch, paramiko.common.MSG_CHANNEL_EOF)
    with pytest.raises(BackupError):
        write_stream(session, "cat", damaged(), "write")

    fail_to_send(session, monkeypatch, paramiko.common.MSG_CHANNEL_EOF)
    with pytest.raises(BackupError), serving(session, "echo ready; cat", "serve"):
        raise BackupError("damaged")


def test_a_dialogue_that_cannot_be_closed_frees_the_hosts_lock(session, monkeypatch):
    fail_to_send(session, monkeypatch, paramiko.common.MSG_CHANNEL_EOF)
    dialogue = Dialogue(session, "cat", "echo", silence=60, exclusive=True)
    dialogue.close()
    assert write_stream(session, "cat", [b"next"], "next", silence=60) == "next"


@pytest.mark.parametrize("message", ["MSG_CHANNEL_EOF", "MSG_CHANNEL_WINDOW_ADJUST"])
def test_a_message_that_cannot_be_sent_is_a_lost_connection(session, monkeypatch, message):
    fail_to_send(session, monkeypatch, getattr(paramiko.common, message))
    with pytest.raises(HostUnreachable, match="node1: read: connection lost"):
        list(read_stream(session, "head -c 9000000 /dev/zero", "read"))
