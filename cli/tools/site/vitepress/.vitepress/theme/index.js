export { default } from "vitepress/theme-without-fonts";
import "./colours.css";
import "./site.css";
