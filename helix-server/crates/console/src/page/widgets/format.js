// Numbers, sizes and times for people.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** A number with separators. @param {number | null} number */
export const count = (number) => (number === null ? "unknown" : whole.format(number));

/** A rate or another number of which three digits are enough. @param {number} number */
export const about = (number) => (Math.abs(number) >= 1000 ? whole : short).format(number);

/** A size such as `1.5 GiB`. @param {number | null} size */
export function bytes(size) {
  if (size === null) return "unknown";
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  while (size >= 1024 && unit < units.length - 1) {
    size /= 1024;
    unit += 1;
  }
  return `${about(size)}\u00a0${units[unit]}`;
}

/** A time such as `350 µs` or `12 ms`. @param {number} micros */
export function duration(micros) {
  if (micros < 1000) return `${about(micros)} µs`;
  return micros < 1_000_000 ? `${about(micros / 1000)} ms` : `${about(micros / 1_000_000)} s`;
}

/** @param {number} number */
const two = (number) => String(number).padStart(2, "0");

/** The local time of day. @param {number} millis */
export function clock(millis) {
  const date = new Date(millis);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(two).join(":");
}

/** The local date. @param {number} millis */
function day(millis) {
  const date = new Date(millis);
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;
}

/** How far local time is ahead of UTC, such as `+09:00`. @param {number} millis */
function zone(millis) {
  const minutes = Math.round(new Date(millis).getTimezoneOffset());
  return `${minutes > 0 ? "-" : "+"}${two(Math.floor(Math.abs(minutes) / 60))}:${two(Math.abs(minutes) % 60)}`;
}

/** The name of the browser's time zone. */
export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Local date and time, as a field of a form holds them. @param {number} millis */
export const local = (millis) => `${day(millis)}T${clock(millis)}`;

/** The same with the zone, as the commands read it. @param {number} millis */
export const moment = (millis) => local(millis) + zone(millis);

/** The same with milliseconds. @param {number} millis */
export function time(millis) {
  if (millis < 0) return "no time";
  if (Number.isNaN(new Date(millis).getTime())) return String(millis);
  return `${local(millis)}.${String(millis % 1000).padStart(3, "0")}${zone(millis)}`;
}

/**
 * `1 topic`, `2 topics`.
 * @param {number} number
 * @param {string} one
 */
export const plural = (number, one, several = `${one}s`) =>
  `${count(number)} ${number === 1 ? one : several}`;

/** The node's reasons begin in lower case and have no full stop. @param {unknown} reason An error or a text. */
export function sentence(reason) {
  const text = reason instanceof Error ? reason.message : String(reason);
  // The name of a setting or a partition keeps its case.
  const capital = text.replace(/^[a-z](?=[a-z']* )/, (first) => first.toUpperCase());
  return /[.?!]$/.test(capital) ? capital : `${capital}.`;
}

/**
 * JSON with line breaks and indents. It is never parsed, so each number keeps all its digits.
 * @param {string} text
 */
export function indented(text) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), 32))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (token === "{" || token === "[" || token === ",") return token + line();
    if (token === "}" || token === "]") return line() + token;
    return token === ":" ? ": " : token.startsWith('"') ? token : token.trim();
  });
}
