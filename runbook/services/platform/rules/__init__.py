"""The rules about hosts, below their daemons: access, disks, memory, the kernel, names, time and certificates.

Each module has one subject. Begin with `access`.
"""
