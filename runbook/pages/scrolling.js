// Scrolls to the panel around this widget whenever the kernel asks for it.

function render({ model, el }) {
  function reveal() {
    const panel = el.parentElement;
    const page = panel?.closest(".rc-page")?.getBoundingClientRect();
    // Several cells can show the same page. Only a copy that is on the screen may move it.
    if (!page || page.bottom <= 0 || page.top >= window.innerHeight) return;
    // A long question is read from its top. JupyterLab's bars take a part of the window.
    const isLong = panel.offsetHeight > 0.7 * window.innerHeight;
    panel.scrollIntoView({ block: isLong ? "start" : "nearest" });
  }
  const revealAfterLayout = () => requestAnimationFrame(reveal);
  model.on("change:requests", revealAfterLayout);
  return () => model.off("change:requests", revealAfterLayout);
}

export default { render };
