"""MySQL as a Docker task of Marathon (2016 guide, 6).

Begin with `chapter`. `steps` defines the app, `deployment` guards its data, and `client` talks to the server.
"""
