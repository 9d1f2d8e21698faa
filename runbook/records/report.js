// The filter, the height of frames, links into folded parts, and printing.
const filter = document.querySelector("#filter");
const rules = document.head.appendChild(document.createElement("style"));
const unfold = (parts) => parts.forEach((details) => { details.open = true; });
const choose = () => {
  const kind = filter.elements.kind.value, host = filter.elements.host.value; // positions are numbers: see filtering.py
  const shown = host ? `:not([data-${kind}~="${host}"]):not([data-${kind}~="all"])` : `:not([data-${kind}])`;
  const columns = host ? `[data-host]:not([data-host="${host}"]), ` : "";
  rules.textContent = `${columns}[data-all]${shown} { display: none !important; }`;
  document.body.classList.toggle("filtered", kind !== "all" || host !== "");
  if (document.body.classList.contains("filtered")) unfold(document.querySelectorAll("article .fold"));
  const nothing = ![...document.querySelectorAll("article")].some((article) => article.checkVisibility());
  filter.querySelector("output").textContent = nothing ? "nothing to show" : "";
};
filter.hidden = false;
filter.addEventListener("input", choose);
filter.addEventListener("submit", (event) => event.preventDefault());
choose();
addEventListener("pageshow", choose); // a browser that goes back restores the choice only then

const fit = (frame) => {
  const page = frame.contentDocument && frame.contentDocument.documentElement;
  if (page) frame.style.height = `${page.offsetHeight + frame.offsetHeight - frame.clientHeight + 16}px`; // and its padding
};
for (const frame of document.querySelectorAll("iframe")) {
  frame.addEventListener("load", () => fit(frame));
  fit(frame);
}
const fitAll = (part = document) => part.querySelectorAll("iframe").forEach((frame) => frame.checkVisibility() && fit(frame));
addEventListener("resize", () => fitAll());
addEventListener("toggle", (event) => fitAll(event.target), true); // a folded frame has no height to measure

// For browsers whose search skips folded text.
filter.elements.unfold.addEventListener("click", ({ target: button }) => {
  const open = button.textContent === "Unfold all";
  document.querySelectorAll(open ? "details" : ".fold").forEach((details) => { details.open = open; });
  button.textContent = open ? "Fold all" : "Unfold all";
});

const reveal = (hash) => {
  const target = document.getElementById(decodeURIComponent(hash.slice(1)));
  if (!target) return;
  if (target.closest("article") && document.body.classList.contains("filtered")) {
    filter.reset(); // the filter may hide the target
    choose();
  }
  unfold(target.querySelectorAll(":scope > details"));
  for (let part = target.closest("details"); part; part = part.parentElement.closest("details")) part.open = true;
  fitAll();
  target.scrollIntoView();
};
addEventListener("hashchange", () => reveal(location.hash));
addEventListener("load", () => reveal(location.hash));
addEventListener("click", (event) => {
  const link = event.target.closest('a[href^="#"]');
  if (link && link.hash === location.hash) reveal(link.hash); // a second click changes no hash
});

let folded = [];
addEventListener("beforeprint", () => {
  folded = [...document.querySelectorAll("details:not([open])")];
  unfold(folded);
  fitAll();
});
addEventListener("afterprint", () => folded.forEach((details) => { details.open = false; }));
