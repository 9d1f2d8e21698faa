"""The part `registry`: tags, manifests and blobs."""
