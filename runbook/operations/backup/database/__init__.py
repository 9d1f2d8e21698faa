"""The part `database`: the site's MySQL."""
