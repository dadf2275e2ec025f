// Formats figures for people. Each function accepts a number or its text, and shows NULL as a dash.

/** @typedef {string | number | null | undefined} Figure */

export const NONE = "–";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const THREE_DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** @param {(value: number) => string} format @returns {(figure: Figure) => string} */
function nullable(format) {
  return (figure) => (Number.isFinite(Number(figure ?? NaN)) ? format(Number(figure)) : NONE);
}

export const count = nullable(WHOLE.format);

export const decimal = nullable(THREE_DIGITS.format);

export const percent = nullable((share) => `${decimal(share * 100)}%`);

export const bytes = nullable((value) => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${decimal(value / 1024 ** power)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
});

export const milliseconds = nullable((ms) => {
  if (ms < 1000) return `${decimal(Math.max(ms, 0))} ms`;
  if (ms < 120e3) return `${decimal(ms / 1000)} s`;
  if (ms < 7200e3) return `${count(ms / 60e3)} min`;
  return ms < 172800e3 ? `${count(ms / 3600e3)} h` : `${count(ms / 86400e3)} days`;
});

export const seconds = nullable((value) => milliseconds(value * 1000));

/** @param {number} amount @param {string} noun */
export function plural(amount, noun) {
  return `${count(amount)} ${noun}${amount === 1 ? "" : "s"}`;
}

/** @param {string} text @param {number} length */
export function shorten(text, length) {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
