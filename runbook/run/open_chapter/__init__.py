"""What happens behind the methods of a `Chapter`. Begin with `run`, which holds the other parts together.

- `opening`: validate the notebook's parameters, and load the site
- `record`: the journal of the open chapter, and its hold on the lock of the cluster
- `inputs`: refuse a cell whose parameters have changed since the chapter was opened
- `kept_notebook`, `notebook_text`: the notebook that a kernel keeps of its run
- `connections`: the hosts, with the approvals and limits of this run
- `calls`: what `@section` does around a method, also in a chapter that is not open;
  `sections`: the start, the errors and the end of a section
- `own_cells`: steps, checks and gates outside the sections
- `resuming`: sections that are skipped, and values that outlast an attempt
- `kept_facts`, `read_ahead`: when a chapter uses the cache of facts
- `diagnosis`: the causes of a failed section
- `rolling_back`: what a cell shows of files that await a restart, or are rolled back without one
- `ending`: the summary, and the error of a chapter that did not pass
"""
