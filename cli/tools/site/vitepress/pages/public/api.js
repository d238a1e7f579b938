// On the pages of the API reference, Escape closes the search results, which have replaced the page's content.
addEventListener("keydown", (event) => {
  const search = document.querySelector("#searchbar");
  if (event.key !== "Escape" || search.value === "") return;
  search.value = "";
  search.dispatchEvent(new Event("input"));
  search.focus();
});
