"""`make test-all`: run make targets on one commit, keep their results, and continue where a run stopped.

A second lab can take some `STAGES`:

    make environment
    RUNBOOK_LAB_DIR=/var/tmp/lab2 RUNBOOK_LAB_SITE=/var/tmp/lab2.yml make test-all STAGES="troubles sweep rebuild" &
    make test-all    # exits with 1 while the other run is unfinished
    wait
    RUNBOOK_LAB_DIR=/var/tmp/lab2 RUNBOOK_LAB_SITE=/var/tmp/lab2.yml make down
    make test-all    # repeats what has failed, and prints the whole table
"""
