import { inBrowser } from "vitepress";
import theme from "vitepress/theme-without-fonts";
import { improveKeyboard } from "./keyboard.js";
import "./colours.css";
import "./site.css";

export default {
  extends: theme,
  enhanceApp({ router }) {
    if (inBrowser) improveKeyboard(router);
  },
};
