"""The part `data`: the directories of the hosts to which apps write. Begin with `part`."""
