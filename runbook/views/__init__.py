"""Tables, pictures and status marks for notebooks, terminals and pages. Views import no service.

Begin with `tables`, which sections return.
"""
