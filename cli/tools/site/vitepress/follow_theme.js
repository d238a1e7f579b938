// Gives the API reference and the playground the theme that was chosen in the manual, or else that of the system.
{
  const system = matchMedia("(prefers-color-scheme: dark)");
  const follow = () => {
    const chosen = localStorage.getItem("vitepress-theme-appearance") ?? "auto";
    const isDark = chosen === "auto" ? system.matches : chosen === "dark";
    document.documentElement.classList.toggle("dark", isDark);
    document.documentElement.style.colorScheme = isDark ? "dark" : "light";
  };
  system.addEventListener("change", follow);
  addEventListener("storage", follow);
  addEventListener("pageshow", follow);
  follow();
}
