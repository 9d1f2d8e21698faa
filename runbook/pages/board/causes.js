// HTML from the kernel, in which a click on the name of an app is reported.

function render({ model, el }) {
  const update = () => (el.innerHTML = model.get("value"));
  el.classList.add("bd-causes", "widget-html-content");
  el.addEventListener("click", (event) => {
    const link = event.target.closest("[data-app]");
    if (link) model.send({ app: link.dataset.app });
  });
  model.on("change:value", update);
  update();
  return () => model.off("change:value", update);
}

export default { render };
