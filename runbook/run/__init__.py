"""Run chapters, whether a rollout, papermill, a person or a page has started them. Begin with `chapter`.

Inside the process of a chapter:

chapter, launcher  what a notebook calls, and who has started it
standalone         its approvals, if no rollout has
open_chapter/      the record, sections, errors and end of that chapter
live/              its results and panels in JupyterLab, while it runs

Around it:

rollout/           `plan`, `apply` and `verify`: the chapters in order
workspace/         `init` and `open`: a working directory, JupyterLab and timers
notebooks, cells/  find the notebooks; read and write their cells
kernels/           papermill's engine: a kernel for each notebook, and how it stops
progress/          the display on the terminal, and what a command prints at its end
signals            the signals that end a command

Shared by both:

recording, locks/  a record while it is written; one `apply` of a cluster at a time
supervision        how a kernel asks its rollout; `shared_facts` uses that
approvals/         how gates are answered, and reviewed plans
resuming/          the chosen sections and hosts, and what an earlier attempt completed
hashed_inputs      the files on which a run and its plan depend; `loaded` finds some
anchors            the hashes of closed records
references         the record that an option names
"""
