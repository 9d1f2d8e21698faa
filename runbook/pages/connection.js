// Warns when the kernel of the page no longer answers. It counts questions, not seconds: a hidden tab asks less often.

const INTERVAL = 3000; // milliseconds
const PATIENCE = 3; // questions without an answer

// Returns the parts of a text, with those between backticks as code.
function withCode(text) {
  const code = (textContent) => Object.assign(document.createElement("code"), { textContent });
  return text.split("`").map((part, index) => (index % 2 ? code(part) : part));
}

function render({ model, el }) {
  const warning = Object.assign(document.createElement("div"), { className: "rc-trouble", hidden: true });
  warning.append(...withCode(model.get("warning")));
  warning.setAttribute("role", "alert");
  el.append(warning);
  let unanswered = 0;

  function ask() {
    warning.hidden = unanswered < PATIENCE;
    unanswered += 1;
    try {
      model.send({});
    } catch {
      unanswered = PATIENCE; // the browser knows that the kernel has ended
    }
  }

  model.on("msg:custom", () => {
    unanswered = 0;
    warning.hidden = true;
  });
  const timer = setInterval(ask, INTERVAL);
  return () => clearInterval(timer);
}

export default { render };
