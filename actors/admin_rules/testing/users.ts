/** The fields of a `User` that a test of rights does not need. */
export const NO_PASSWORD = { verifier: "", version: 1, stamp: "", ofVerifier: { version: 1, stamp: "" } };
