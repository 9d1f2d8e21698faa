"""The live view of a running section in a notebook: hosts and steps, uploads, the current host, and running checks.

Begin with `view`.

state   the state of the section, built from its events
markup  its HTML
view    the outputs of the cell that show it
panels  tables that JupyterLab shows as a live panel of the board, after their section has ended
"""
