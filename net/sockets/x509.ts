/** `@peculiar/x509`, which only loads after a polyfill for `Reflect.metadata`. */

import "reflect-metadata";

export * from "@peculiar/x509";
