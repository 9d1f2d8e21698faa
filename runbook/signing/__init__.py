"""Signatures by the operators' OpenSSH keys. Begin with `envelope`.

keys             Ed25519 keys from a file or from ssh-agent
envelope         DSSE: a signed document with any number of signatures
allowed_signers  whose signatures count, in the file format of ssh-keygen
timestamps       RFC 3161 timestamps, by openssl
"""
