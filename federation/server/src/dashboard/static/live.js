// Receives server-sent events and shows the connection status.

import { EVENTS_URL } from "./api.js";
import { h } from "./dom.js";
import { number } from "./format.js";
import { showDisconnected } from "./health.js";
import { patch } from "./patch.js";
import { now, setClock, time } from "./time.js";

/** Delay before reconnecting after the server refused the connection, in milliseconds. */
const RECONNECT_DELAY = 5_000;

/**
 * Calls `onEvent` with each event. The connection is open only while the page is visible, because browsers limit the
 * connections per server and servers limit the viewers.
 */
export function listen(onEvent) {
  const element = document.getElementById("connection");
  const showStatus = (state, ...text) => patch(element, h("p", { id: "connection", class: `connection ${state}` }, text));
  let lostAt = null;
  let source = null;
  const close = () => {
    source?.close();
    source = null;
  };
  const open = () => {
    if (source || document.hidden) return;
    source = new EventSource(EVENTS_URL);
    source.addEventListener("news", (message) => {
      const event = JSON.parse(message.data);
      setClock(event.now);
      lostAt = null;
      showStatus("on", h("i", { "aria-hidden": "true" }), h("span", { class: "label" }, "live, "), "revision ", h("b", null, number(event.revision)));
      onEvent(event);
    });
    source.addEventListener("error", () => {
      lostAt ??= now();
      showDisconnected(lostAt);
      showStatus("off", h("i", { "aria-hidden": "true" }), "connection lost ", time(lostAt));
      // The browser reconnects by itself unless the server refused the connection.
      if (source?.readyState !== EventSource.CLOSED) return;
      close();
      setTimeout(open, RECONNECT_DELAY);
    });
  };
  document.addEventListener("visibilitychange", () => (document.hidden ? close() : open()));
  addEventListener("pagehide", close);
  addEventListener("pageshow", open);
  open();
}
