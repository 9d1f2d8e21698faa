// The dialog of a gate. It sets `answer` once: {approved, reason}.

function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

function isTyping(element) {
  return element?.matches("input, textarea, select") || element?.isContentEditable;
}

function render({ model, el }) {
  const required = model.get("require_reason");
  const title = make("p", { className: "runbook-gate-title" }, `Gate: ${model.get("gate")}`);
  const content = make("div", { innerHTML: model.get("content") }); // escaped in Python
  const reason = make("input", { type: "text", required });
  const label = make("label", {}, required ? "Reason (required) " : "Reason ", reason);
  const missing = make("p", { className: "runbook-gate-missing" });
  missing.setAttribute("role", "alert");
  const approve = make("button", { type: "button", className: "runbook-gate-approve" }, "Approve");
  const refuse = make("button", { type: "button" }, "Refuse");
  const keys = make("span", { className: "runbook-gate-keys" }, "Enter: to the button · Escape: refuse");
  const buttons = make("div", { className: "runbook-gate-buttons" }, approve, refuse, keys);
  const dialog = make("div", { className: "runbook-gate-dialog mathjax_ignore" }, title, content, label, missing, buttons);
  dialog.setAttribute("role", "group");
  dialog.setAttribute("aria-label", `gate ${model.get("gate")}`);
  dialog.dataset.lmSuppressShortcuts = "true"; // of JupyterLab, which would take Enter for itself

  function answer(approved) {
    const text = reason.value.trim();
    if (approved && required && !text) {
      missing.textContent = "Enter a reason: this site requires one for each approval.";
      reason.focus();
      return;
    }
    approve.disabled = refuse.disabled = reason.disabled = true;
    model.set("answer", { approved, reason: text });
    model.save_changes();
  }

  approve.addEventListener("click", () => answer(true));
  refuse.addEventListener("click", () => answer(false));
  dialog.addEventListener("keydown", (event) => {
    event.stopPropagation();
    if (event.isComposing) return; // Enter and Escape belong to the input method
    if (event.key === "Escape") {
      event.preventDefault();
      answer(false);
    } else if (event.key === "Enter" && event.target === reason) {
      event.preventDefault(); // a second Enter, on the button, approves
      approve.focus();
    }
  });
  el.append(dialog);
  requestAnimationFrame(() => {
    if (isTyping(document.activeElement)) return; // otherwise the text that is being typed elsewhere would end up here
    reason.focus({ preventScroll: true });
    dialog.scrollIntoView({ block: "nearest" });
  });
}

export default { render };
