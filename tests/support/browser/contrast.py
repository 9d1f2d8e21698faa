"""The contrast of the texts on a page."""

CONTRASTS = """() => {
  const canvas = document.createElement("canvas").getContext("2d", {willReadFrequently: true});
  const painted = (colours) => {  // one over the other, as some let through what is behind them
    for (const colour of ["white", ...colours]) {
      canvas.fillStyle = colour;
      canvas.fillRect(0, 0, 1, 1);
    }
    return [...canvas.getImageData(0, 0, 1, 1).data].slice(0, 3);
  };
  const behind = (element) =>
    element ? [...behind(element.parentElement), getComputedStyle(element).backgroundColor] : [];
  const channel = (value) => value <= 0.03928 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  const light = ([red, green, blue]) =>
    0.2126 * channel(red / 255) + 0.7152 * channel(green / 255) + 0.0722 * channel(blue / 255);
  const own = (element) => [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim());
  const looked = (element) => own(element) && element.checkVisibility() && !element.disabled;
  return [...document.querySelectorAll(".rc-page *")].filter(looked).map((element) => {
    const backgrounds = behind(element);
    const pair = [light(painted([...backgrounds, getComputedStyle(element).color])), light(painted(backgrounds))];
    return [(Math.max(...pair) + 0.05) / (Math.min(...pair) + 0.05), element.className, element.innerText];
  });
}"""
"""Returns the contrast of each visible text with what is behind it, with its class and text (WCAG 2.1, 1.4.3)."""
