"""The rules that find why the web UI does not list the registry (2016 guide, 8.3.2). They are all in `web_ui`."""
