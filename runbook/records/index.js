// Filter and sort the records.
const table = document.querySelector("#records"), body = table.tBodies[0], filter = document.querySelector("#filter");
const records = JSON.parse(document.querySelector("#rows").textContent).reverse(); // the table has the newest first
const lines = [...body.rows].map((row, position) => {
  const record = records[position];
  return { row, record, text: [record.record, record.operator, record.reason, ...record.chapters, ...record.subjects, ...record.places].join(" ").toLowerCase() };
});

const choose = () => {
  const { text, site, mode, outcome } = Object.fromEntries(new FormData(filter));
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  let shown = 0;
  for (const { row, record, text } of lines) {
    const chosen = (!site || record.site === site) && (!mode || record.mode === mode) && (!outcome || row.dataset.outcome === outcome);
    row.hidden = !(chosen && words.every((word) => text.includes(word)));
    shown += !row.hidden;
  }
  filter.querySelector("output").textContent = `${shown} of ${lines.length} records`;
};
filter.hidden = false;
filter.addEventListener("input", choose);
filter.addEventListener("submit", (event) => event.preventDefault());
choose();
addEventListener("pageshow", choose); // a browser that goes back restores the choice only then

const value = (row, column) => {
  const cell = row.cells[column], text = cell.dataset.value ?? cell.textContent.trim();
  return text !== "" && !isNaN(text) ? Number(text) : text;
};
const compare = (a, b) => (typeof a === "number" && typeof b === "number" ? a - b : String(a).localeCompare(String(b)));
table.tHead.addEventListener("click", (event) => {
  const heading = event.target.closest("button")?.parentElement;
  if (!heading) return;
  const down = heading.getAttribute("aria-sort") !== "descending";
  for (const other of heading.parentElement.cells) other.removeAttribute("aria-sort");
  heading.setAttribute("aria-sort", down ? "descending" : "ascending");
  const sorted = lines.map(({ row }) => row).sort((a, b) => compare(value(a, heading.cellIndex), value(b, heading.cellIndex)));
  body.append(...(down ? sorted.reverse() : sorted));
});
