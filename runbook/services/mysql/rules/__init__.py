"""The rules that find why MySQL ends, or runs without serving its clients. Begin with `server`."""
