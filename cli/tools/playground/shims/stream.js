/**
 * An empty stub. denamo subclasses `Duplex` at load time, but uses it only for TLS, which the playground never does.
 */
export class Duplex {}
