"""The limits of input. docs/reference/limits.md has them as a table, which a test compares with these values."""

LARGEST_FILE = 4 << 20
"""The largest size of a YAML file in bytes: a hundred times that of a parameter file with 200 hosts."""
LARGEST_JSON_FILE = 32 << 20
"""The largest size of a JSON file with apps, in bytes. A saved answer of Marathon has about 2 kB per app and task."""
MOST_JSON_VALUES = 2_000_000
"""The largest number of values in a JSON file. Each takes about 200 bytes of memory, however short it is."""
MOST_YAML_VALUES = 500_000
"""The largest number of values in a YAML file: one for every eight bytes of the largest. Each takes about 400 bytes."""
DEEPEST = 50
"""The largest depth of nested lists and mappings."""
MOST_ALIASED = 100_000
"""The largest number of values that the aliases of a YAML file may add. Their texts may add `LARGEST_FILE`."""
LONGEST_NUMBER = 40
"""The largest number of characters in a number. No parameter needs more, and Python converts at most 4,300 digits."""
LARGEST, SMALLEST = 2.0**63, 1e-9
"""The bounds of non-zero numbers: the limit of 64-bit JSON readers, and a nanosecond or a billionth of a CPU."""
MOST_HOSTS = 5_000
"""The largest number of hosts in a site."""
MOST_APPS = 10_000
"""The largest number of apps in a site, and of files with apps."""
MOST_PROBLEMS = 20_000
"""The number of problems at which the reading of a file ends."""
