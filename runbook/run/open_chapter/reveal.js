// Scrolls to the failure before this script, unless the person is typing. Run All has left the view at the last cell.
(() => {
  const failure = document.currentScript.parentElement;
  requestAnimationFrame(() => {
    if (!document.activeElement?.isContentEditable) failure.scrollIntoView({ block: "center" });
  });
})();
