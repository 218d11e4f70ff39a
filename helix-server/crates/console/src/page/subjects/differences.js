// Lays schemas out as lines, and finds the lines that differ.

/** @typedef {{ sign: " " | "+" | "-", text: string }} Line */

/** Above this many pairs of lines, all between the first and the last difference count as changed. */
const MAX_PAIRS = 4_000_000;
const MAX_INDENT = 40;

/** Indents JSON without parsing it, which would round its numbers. @param {string} json */
export function indented(json) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), MAX_INDENT))}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    const [opens, closes] = [token === "{" || token === "[", token === "}" || token === "]"];
    depth += Number(opens) - Number(closes);
    if (opens || token === ",") return token + line();
    if (closes) return line() + token;
    return token === ":" ? ": " : token.trim();
  });
}

/**
 * The lines of both texts, by their longest common subsequence. A comma at the end of a line is no difference.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Line[]}
 */
export function differences(before, after) {
  const [old, now] = [before, after].map((lines) => lines.map((it) => it.replace(/,$/, "")));
  let [start, oldEnd, end] = [0, old.length, now.length];
  while (start < Math.min(oldEnd, end) && old[start] === now[start]) start++;
  while (start < Math.min(oldEnd, end) && old[oldEnd - 1] === now[end - 1])
    [oldEnd, end] = [oldEnd - 1, end - 1];
  const width = end - start + 1;
  const pairs = (oldEnd - start + 1) * width;
  const lengths = new Uint16Array(pairs > MAX_PAIRS ? 0 : pairs);
  /** @type {(i: number, j: number) => number} */
  const common = (i, j) => lengths[(i - start) * width + j - start] ?? 0;
  for (let i = oldEnd - 1; i >= start && lengths.length > 0; i--) {
    for (let j = end - 1; j >= start; j--) {
      lengths[(i - start) * width + j - start] =
        old[i] === now[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  /** @type {Line[]} */
  const lines = [];
  for (let i = 0, j = 0; i < old.length || j < now.length;) {
    if (old[i] === now[j] && i < oldEnd === j < end) {
      lines.push({ sign: " ", text: after[j++] });
      i++;
    } else if (i < oldEnd && (j >= end || common(i + 1, j) >= common(i, j + 1)))
      lines.push({ sign: "-", text: before[i++] });
    else lines.push({ sign: "+", text: after[j++] });
  }
  return lines;
}
