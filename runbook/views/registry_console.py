"""The former place of the chapter `RegistryConsole`."""

from runbook._released import released_names

released_names(__name__)
