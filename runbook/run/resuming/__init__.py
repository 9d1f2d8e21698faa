"""The part of the runbook that a rollout runs, and how a later attempt continues it. Begin with `scope`."""
