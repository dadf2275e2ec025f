// Builds and updates elements. A string always becomes a text node, so that no value from the database is parsed as markup.

/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | EventListener>} Attributes */

/**
 * Creates an HTML element. An attribute such as `onclick` whose value is a function becomes a listener.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  setAttributes(element, attributes);
  fill(element, ...children);
  return element;
}

/**
 * Creates an SVG element.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  setAttributes(element, attributes);
  fill(element, ...children);
  return element;
}

/** @param {HTMLElement | SVGElement} element @param {Attributes} attributes */
function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === false || value === null || value === undefined) continue;
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    // The content security policy forbids the style attribute, but not the property.
    else if (name === "style") element.style.cssText = String(value);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
}

/**
 * Replaces an element's children.
 * @param {Element} parent
 * @param {(Child | Child[])[]} children
 */
export function fill(parent, ...children) {
  parent.replaceChildren(...children.flat().flatMap((child) => (child ? [child] : [])));
}

/**
 * Like `fill`, but keeps the nodes that have not changed, and with them the focus, the selection and scroll positions.
 * A kept element keeps its listeners, so elements whose listeners differ must also differ in an attribute.
 * @param {Element} parent
 * @param {(Child | Child[])[]} children
 */
export function update(parent, ...children) {
  mergeChildren(parent, h("div", {}, ...children));
}

/** @param {Node} parent @param {Node} wanted */
function mergeChildren(parent, wanted) {
  const [before, after] = [[...parent.childNodes], [...wanted.childNodes]];
  after.forEach((node, i) => {
    if (i >= before.length) parent.appendChild(node);
    else if (before[i].cloneNode().isEqualNode(node.cloneNode())) mergeChildren(before[i], node);
    else before[i].replaceWith(node);
  });
  for (const node of before.slice(after.length)) node.remove();
}

/** Lets the browser handle input and draw in the middle of a long computation. A timer would be throttled in a hidden tab. */
export function yieldToBrowser() {
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => resolve(port1.close());
    port2.postMessage(null);
  });
}
