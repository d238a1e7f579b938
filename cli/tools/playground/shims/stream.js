/**
 * An empty stub. denamo subclasses `Duplex` at load time, but needs it only for TLS, which the playground
 * never uses.
 */
export class Duplex {}
