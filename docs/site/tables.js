// Labels each cell with its column, so that layout.css can show a row as a card on a phone. A table with right-aligned figures
// keeps its columns, in which they are compared.
for (const table of document.querySelectorAll("article table")) {
  const headings = [...table.querySelectorAll("th")];
  if (headings.some((heading) => heading.style.textAlign === "right")) continue;
  table.dataset.cards = "";
  for (const cell of table.querySelectorAll("td")) {
    const label = headings[cell.cellIndex].textContent;
    if (label) cell.dataset.label = label;
  }
}
