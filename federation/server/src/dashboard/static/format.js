// Formats numbers and lists.

const whole = new Intl.NumberFormat("en");

export const number = (value) => whole.format(value);

/** `1 service`, `5,000 services`. */
export const count = (value, singular, plural = `${singular}s`) => `${number(value)} ${value === 1 ? singular : plural}`;

/** Thousandths as percentage: `57.1 %`. */
export const percent = (share) => `${share % 10 === 0 ? share / 10 : (share / 10).toFixed(1)} %`;

/** Parts per million as percentage: `0 %`, `0.08 %`, `3.1 %`. */
export const ppm = (parts) => `${Number((parts / 10_000).toPrecision(2))} %`;

/** Microseconds as milliseconds: `0.063`, `0.47`, `4.7`, `82`. */
export function millis(micros) {
  const value = micros / 1000;
  if (value === 0) return "0";
  return value < 10 ? value.toFixed(value < 0.1 ? 3 : value < 1 ? 2 : 1) : number(Math.round(value));
}

/** `a`, `a and b`, `a, b and 7 others`. */
export function names(all, most = 3) {
  if (all.length === 0) return "none";
  if (all.length === 1) return all[0];
  if (all.length <= most + 1) return `${all.slice(0, -1).join(", ")} and ${all.at(-1)}`;
  return `${all.slice(0, most).join(", ")} and ${all.length - most} others`;
}

/** Calls per minute: `0`, `<0.1`, `4.5`, `120`. */
export const rate = (value) => (value > 0 && value < 0.05 ? "<0.1" : number(value < 10 ? Math.round(value * 10) / 10 : Math.round(value)));

/** `5.4 MB`. */
export function bytes(value) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, value)) / 3));
  const scaled = value / 1000 ** power;
  return `${scaled < 10 && power > 0 ? scaled.toFixed(1) : Math.round(scaled)} ${units[power]}`;
}

/** What distinguishes the connectivity of a cluster: `no inbound address`, `relay`, or nothing. */
export const role = (connectivity) => (connectivity?.no_inbound ? "no inbound address" : connectivity?.is_relay ? "relay" : null);

/** The relay on a path such as `relay south`, or undefined. */
export const relayOf = (path) => path?.match(/^relay (.+)/)?.[1];
