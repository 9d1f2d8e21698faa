// Search and sorting for the table before this script.
(() => {
  const MOST = 1000; // a browser needs seconds to lay out many more rows
  const root = document.currentScript.parentElement;
  const table = root.querySelector("table");
  const rows = [...table.tBodies[0].rows];
  const text = (row) => [...row.cells].map((cell) => cell.textContent).join(" ").toLowerCase();
  const search = Object.assign(document.createElement("input"), { type: "search", placeholder: "Search", ariaLabel: "Search" });
  const count = document.createElement("output");
  const show = () => {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const shown = rows.filter((row) => words.every((word) => text(row).includes(word))).slice(0, MOST);
    table.tBodies[0].replaceChildren(...shown);
    count.textContent = ` ${shown.length} of ${rows.length} rows`;
  };
  const natural = new Intl.Collator("en", { numeric: true });
  [...table.tHead.rows[0].cells].forEach((heading, column) => {
    const compare = heading.classList.contains("n") ? (a, b) => a - b : natural.compare;
    heading.style.cursor = "pointer";
    heading.addEventListener("click", () => {
      const sign = heading.ariaSort === "ascending" ? -1 : 1;
      root.querySelectorAll("th").forEach((other) => { other.ariaSort = null; });
      heading.ariaSort = sign > 0 ? "ascending" : "descending";
      rows.sort((a, b) => sign * compare(a.cells[column].textContent, b.cells[column].textContent));
      show();
    });
  });
  search.addEventListener("input", show);
  root.prepend(search, count);
  show();
})();
