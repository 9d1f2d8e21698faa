"""A packaged daemon: how it is launched, its flags, and the steps that configure and restart it."""
