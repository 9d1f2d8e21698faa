"""How the gates of a rollout are answered: by options, by a reviewed plan, or on a terminal. Begin with `approving`."""
