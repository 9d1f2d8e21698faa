"""Write the output of real runs on the lab into the manual (`make transcripts`)."""
