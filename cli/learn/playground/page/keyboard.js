/** The rules for the keyboard that hold in all views. */

/** The headings that can take the focus. The Tab key skips them. */
const HEADING = "[tabindex='-1']";

/**
 * When the focused control disappears or is disabled, moves the focus to the nearest heading, which says what has
 * happened. A neighbouring button would be a worse place, because a second Enter would press it.
 */
export function keepFocus(page) {
  /** The focused element, and its ancestors at the time when it got the focus. */
  let path = [];
  page.addEventListener("focusin", (event) => path = event.composedPath());
  const rescue = () => {
    const [focused] = path;
    if (focused === undefined || (focused.isConnected && !focused.disabled)) return;
    const around = path.find((element) => element.isConnected && element.querySelector(HEADING));
    around?.querySelector(HEADING).focus({ preventScroll: true });
  };
  new MutationObserver(rescue).observe(page, {
    subtree: true,
    childList: true,
    attributeFilter: ["disabled"],
  });
}

/** Makes Escape close the hint or the panel that has the focus. Later listeners then see `defaultPrevented`. */
export function closeDetailsOnEscape(page) {
  page.addEventListener("keydown", (event) => {
    const details = event.target.closest("details[open]");
    if (event.key !== "Escape" || details === null) return;
    event.preventDefault();
    details.open = false;
    details.querySelector("summary").focus();
  });
}
