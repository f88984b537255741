// Takes text out of the page: to the clipboard, or into a file.

import { button, fill, h } from "./dom.js";

/**
 * A page that was loaded from another machine without TLS has no `navigator.clipboard`.
 * @param {string} text
 */
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  document.addEventListener("copy", (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  }, { once: true, signal: AbortSignal.timeout(0) });
  if (!document.execCommand("copy")) throw new Error("The browser refused to copy.");
}

/**
 * @param {string} label
 * @param {() => string} text
 */
export function copyButton(label, text) {
  const node = button(label, async () => {
    fill(node, await copy(text()).then(() => "Copied", () => "Copy failed"));
    setTimeout(() => fill(node, label), 1500);
  });
  node.ariaLive = "polite";
  return node;
}

/**
 * @param {string} name
 * @param {BlobPart} content
 */
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
