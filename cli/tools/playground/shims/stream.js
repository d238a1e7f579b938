/** The product extends this class when it loads, and uses it only for TLS. */
export class Duplex {}
