// The default theme leaves some menus open at Escape, and often drops the keyboard's focus. This module corrects that.

const SEARCH_BOX = ".VPLocalSearchBox";
/** The sidebar is missing here, because the theme closes it and returns the focus. */
const OPEN_MENU_BUTTON = '.VPNav button[aria-expanded="true"], .VPLocalNavOutlineDropdown > button.open';

function closeMenuAtEscape(event) {
  if (event.key !== "Escape" || document.querySelector(SEARCH_BOX)) return;
  const button = document.querySelector(OPEN_MENU_BUTTON);
  button?.click();
  button?.focus();
}

/** Focuses the heading that the address names, so that Tab continues from there. */
function focusHeading() {
  const id = decodeURIComponent(location.hash.slice(1));
  // Wait until the page is rendered, and the search box no longer holds the focus.
  requestAnimationFrame(() => document.getElementById(id)?.focus({ preventScroll: true }));
}

/** When the search box closes, returns the focus to where it was before, or else to the search button. */
function restoreFocusAfterSearch() {
  let previous = null;
  addEventListener("focusin", ({ target }) => {
    if (!target.closest?.(SEARCH_BOX)) previous = target;
  });
  new MutationObserver((changes) => {
    const removed = changes.flatMap(({ removedNodes }) => [...removedNodes]);
    if (!removed.some((node) => node.matches?.(SEARCH_BOX))) return;
    const target = previous?.isConnected ? previous : document.querySelector("#local-search button");
    target.focus({ preventScroll: true });
  }).observe(document.body, { childList: true });
}

/** Enter on a result closes the search at once. The same key press must not reach the button that gets the focus back. */
function consumeEnterInSearch(event) {
  const opensResult = event.key === "Enter" && !event.isComposing &&
    event.target.matches(`${SEARCH_BOX} :is(input, a)`);
  if (opensResult) event.preventDefault();
}

/** The theme calls `blur` on a copy button two seconds after the click. */
function keepFocusOnCopyButton({ target }) {
  if (target.matches("button.copy")) target.blur = () => {};
}

export function improveKeyboard(router) {
  addEventListener("keydown", closeMenuAtEscape, { capture: true });
  addEventListener("keydown", consumeEnterInSearch, { capture: true });
  addEventListener("click", keepFocusOnCopyButton);
  addEventListener("hashchange", focusHeading);
  router.onAfterRouteChange = focusHeading;
  restoreFocusAfterSearch();
}
