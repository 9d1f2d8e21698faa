"""The part `registry`: tags, manifests and blobs. Begin with `part`."""
