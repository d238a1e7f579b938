/** How the page's controls behave: Escape closes what was opened, the focus is never lost, and an action runs once. */

import { html, useLayoutEffect, useRef } from "./preact.js";

/** For each part of the page that is open, a reference to the function that closes it. The newest is last. */
const opened = [];

/** Lets Escape call `close` while `isOpen`. If several parts are open, Escape closes the newest. */
export function useEscape(isOpen, close) {
  const latest = useRef(close);
  latest.current = close;
  useLayoutEffect(() => {
    if (!isOpen) return;
    opened.push(latest);
    return () => opened.splice(opened.indexOf(latest), 1);
  }, [isOpen]);
}

/** Moves the focus to the heading of a panel when it opens, and back to the control that opened it when it closes. */
export function usePanelFocus() {
  const panel = useRef(null);
  const opener = useRef(document.activeElement);
  useLayoutEffect(() => {
    const element = panel.current;
    focusHeading(element);
    return () => {
      if (element.contains(document.activeElement)) opener.current.focus();
    };
  }, []);
  return panel;
}

export function focusHeading(section, selector = "h1, h2, h3", options = {}) {
  const heading = section.querySelector(selector);
  heading.tabIndex = -1;
  heading.focus(options);
}

/**
 * Handles Escape and the focus for the whole page, which is rendered into `root`. When the focused control disappears or
 * is disabled, the focus moves to the nearest element that matches the selector `headings`. A neighbouring button would
 * be a worse place, because a second Enter would press it.
 */
export function watchKeyboard(root, headings) {
  document.addEventListener("keydown", onKeyDown);
  /** The focused element, and its ancestors at the time when it got the focus. */
  let path = [root];
  root.addEventListener("focusin", (event) => path = event.composedPath());
  new MutationObserver((changes) => {
    const [focused] = path;
    if (!focused.isConnected || focused.disabled) {
      const around = path.find((element) => element.isConnected && element.querySelector(headings));
      if (around !== undefined) focusHeading(around, headings, { preventScroll: true });
      return;
    }
    // The browser also drops the focus if an update only moves the control.
    const isMoved = changes.some(({ removedNodes }) =>
      [...removedNodes].some((node) => node.contains(focused))
    );
    if (isMoved && document.activeElement === document.body) focused.focus({ preventScroll: true });
  }).observe(root, { childList: true, subtree: true, attributeFilter: ["disabled"] });
}

function onKeyDown({ key, target }) {
  // In a search field, Escape clears the text.
  if (key !== "Escape" || (target.type === "search" && target.value !== "")) return;
  const details = target.closest("details[open]");
  if (details === null) return opened.at(-1)?.current();
  details.open = false;
  details.querySelector("summary").focus();
}

/**
 * A button that changes something. It ignores clicks until `onAct` has finished. It also ignores the second half of a
 * double click, and a key that is held down, because those could confirm a question that has only just appeared.
 */
export function Action({ onAct, children, ...attributes }) {
  const isBusy = useRef(false);
  const onClick = async ({ detail: clicks }) => {
    if (isBusy.current || clicks > 1) return;
    isBusy.current = true;
    try {
      await onAct();
    } finally {
      isBusy.current = false;
    }
  };
  const onKeyDown = (event) => {
    if (event.repeat && event.key === "Enter") event.preventDefault();
  };
  return html`<button ...${{ ...attributes, onClick, onKeyDown }}>${children}</button>`;
}
