"""MySQL as a Docker task of Marathon (document 6).

Begin with `chapter`. `steps` defines the app, `deployment` guards its data, and `client` talks to the server.
"""
