"""Stand-ins for servers and clients, inside the test's process. The lab's doubles are in rehearsal/."""
