"""The part `database`: the site's MySQL. Begin with `part`."""
