// A table whose visible rows come from the kernel. Cells are texts, never HTML.

function element(name, classes, text) {
  const made = document.createElement(name);
  if (classes) made.className = classes;
  if (text !== undefined) made.textContent = text;
  return made;
}

function render({ model, el }) {
  const labels = model.get("labels");
  const columns = model.get("columns");
  const request = (content) => model.send(content);
  const view = () => model.get("view");

  const search = element("input", "bd-search");
  search.type = "search";
  search.placeholder = labels.search;
  search.setAttribute("aria-label", `${labels.search}: ${labels.title}`);
  let waiting;
  search.addEventListener("input", () => {
    clearTimeout(waiting);
    waiting = setTimeout(() => request({ query: search.value }), 150);
  });

  const position = element("span", "bd-position");
  position.setAttribute("role", "status");
  const turn = (pages) => request({ start: view().start + pages * view().size });
  const pager = [["‹", labels.previous, -1], ["›", labels.next, 1]].map(([symbol, label, pages]) => {
    const button = element("button", "bd-turn", symbol);
    button.type = "button";
    button.title = label;
    button.setAttribute("aria-label", `${label}: ${labels.title}`);
    button.addEventListener("click", () => turn(pages));
    return button;
  });

  const table = element("table", "bd-table");
  table.setAttribute("aria-label", labels.title);
  const whole = columns.reduce((sum, column) => sum + column.width, 0);
  const widths = table.appendChild(element("colgroup"));
  const head = table.appendChild(element("thead")).appendChild(element("tr"));
  const titles = columns.map((column, place) => {
    widths.appendChild(element("col")).style.width = `${(100 * column.width) / whole}%`;
    const cell = head.appendChild(element("th", `bd-${column.kind}`));
    cell.scope = "col";
    const button = cell.appendChild(element("button", "bd-sort", column.title));
    button.type = "button";
    button.addEventListener("click", () => request({ sort: place }));
    return cell;
  });
  const body = table.appendChild(element("tbody"));

  const choose = (row) => labels.selectable && request({ selected: row.dataset.key });
  body.addEventListener("click", (event) => {
    const row = event.target.closest("tr");
    if (row) choose(row);
  });
  body.addEventListener("keydown", (event) => {
    const row = event.target.closest("tr");
    const moves = {
      ArrowDown: () => row.nextElementSibling?.focus(),
      ArrowUp: () => row.previousElementSibling?.focus(),
      PageDown: () => turn(1),
      PageUp: () => turn(-1),
      Enter: () => choose(row),
      " ": () => choose(row),
    };
    if (!row || !moves[event.key]) return;
    event.preventDefault();
    event.stopPropagation();
    moves[event.key]();
  });

  function fillCell(cell, [text, tone, share], kind) {
    if (cell.dataset.tone !== tone) {
      cell.className = `bd-${kind}${tone ? ` bd-${tone}` : ""}`;
      cell.dataset.tone = tone;
    }
    if (cell.textContent !== text) {
      cell.textContent = text;
      cell.title = text;
    }
    if (share !== null) cell.style.setProperty("--share", `${Math.min(100, 100 * share)}%`);
  }

  function update() {
    const { rows, start, total, size, sort, descending, selected } = view();
    while (body.rows.length > rows.length) body.deleteRow(-1);
    rows.forEach(([key, cells], number) => {
      const row = body.rows[number] ?? body.insertRow();
      row.dataset.key = key;
      if (labels.selectable) {
        row.tabIndex = 0;
        row.setAttribute("aria-current", String(key === selected));
      }
      cells.forEach((cell, place) => fillCell(row.cells[place] ?? row.insertCell(), cell, columns[place].kind));
    });
    titles.forEach((cell, place) => {
      const order = place === sort ? (descending ? "descending" : "ascending") : "none";
      cell.setAttribute("aria-sort", order);
    });
    const number = (value) => value.toLocaleString("en");
    position.textContent = rows.length
      ? labels.rows
          .replace("{start}", number(start + 1))
          .replace("{end}", number(start + rows.length))
          .replace("{total}", number(total))
      : labels.nothing;
    pager[0].disabled = start === 0;
    pager[1].disabled = start + size >= total;
    pager.forEach((button) => (button.hidden = total <= size));
    bar.hidden = !labels.searchable && total > 0 && total <= size;
  }

  el.classList.add("bd-data");
  const bar = el.appendChild(element("div", "bd-bar"));
  if (labels.searchable) bar.append(search);
  bar.append(position, ...pager);
  el.append(table);
  model.on("change:view", update);
  update();
  return () => model.off("change:view", update);
}

export default { render };
