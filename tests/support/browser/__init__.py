"""Pages and JupyterLab in Chromium."""
