// The output of a task. It scrolls with new lines, unless the reader has scrolled up.

function render({ model, el }) {
  const text = document.createElement("pre");
  text.className = "bd-log";
  text.tabIndex = 0;
  text.setAttribute("role", "log");
  function update() {
    const atEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 20;
    text.textContent = model.get("text");
    text.setAttribute("aria-label", model.get("label"));
    if (atEnd) text.scrollTop = text.scrollHeight;
  }
  el.append(text);
  model.on("change:text change:label", update);
  update();
  return () => model.off("change:text change:label", update);
}

export default { render };
