"""Work on the lab's nodes. Begin with `chapters`; `asking` reads the nodes without the product."""
