"""Small helpers that know nothing of a cluster. They import only each other and `errors`.

Look here before you write a helper: `concurrency` runs functions side by side, `paths` reads and writes local files,
`ownership` keeps them private, `decoding` turns JSON into typed objects, and `wording` formats numbers and lists.
"""
