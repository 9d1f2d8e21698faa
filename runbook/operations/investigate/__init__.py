"""Investigate an incident with pandas. Begin with `readings`.

readings  `Readings`: the frames and logs that any cell of a notebook can ask for
frames    the answers of the services as typed frames
task_log  `TaskLog`: the end of a task's output, as a string that a notebook shows well
chapter   `Investigate`: the sections of the notebook `investigate`
"""
