// Search and sorting for the tables before this script. They are the parts of one table, and have the same rows.
(() => {
  const MOST = 1000; // a browser needs seconds to lay out many more rows
  const root = document.currentScript.parentElement;
  const tables = [...root.querySelectorAll("table")];
  const rows = [...tables[0].tBodies[0].rows].map((_, position) => tables.map((table) => table.tBodies[0].rows[position]));
  const text = (row) => row.flatMap((part) => [...part.cells].map((cell) => cell.textContent)).join(" ").toLowerCase();
  const search = Object.assign(document.createElement("input"), { type: "search", placeholder: "Search", ariaLabel: "Search" });
  const count = document.createElement("output");
  const show = () => {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const shown = rows.filter((row) => words.every((word) => text(row).includes(word))).slice(0, MOST);
    tables.forEach((table, part) => table.tBodies[0].replaceChildren(...shown.map((row) => row[part])));
    count.textContent = ` ${shown.length} of ${rows.length} rows`;
  };
  const natural = new Intl.Collator("en", { numeric: true });
  tables.forEach((table, part) => [...table.tHead.rows[0].cells].forEach((heading, column) => {
    const compare = heading.classList.contains("n") ? (a, b) => a - b : natural.compare;
    heading.style.cursor = "pointer";
    heading.addEventListener("click", () => {
      const sign = heading.ariaSort === "ascending" ? -1 : 1;
      root.querySelectorAll("th").forEach((other) => { other.ariaSort = null; });
      heading.ariaSort = sign > 0 ? "ascending" : "descending";
      rows.sort((a, b) => sign * compare(a[part].cells[column].textContent, b[part].cells[column].textContent));
      show();
    });
  }));
  search.addEventListener("input", show);
  root.prepend(search, count);
  show();
})();
