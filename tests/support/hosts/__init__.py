"""Hosts whose scripts run in real shells on this machine. Begin with `loopback`, a site behind SSH servers."""
