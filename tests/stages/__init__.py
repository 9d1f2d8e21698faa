"""`make test-all`: run make targets on one commit, keep their results, and continue where a run stopped."""
