/** The version in package.json. */
const version = '0.2.0';

const { process, document } = globalThis as { process?: { versions?: { node?: string } }; document?: unknown };

/** Names the library in `quire cluster clients`. In a browser it is undefined, because CORS would have to allow the header. */
export const userAgent = process?.versions?.node !== undefined && document === undefined ? `quire-typescript/${version}` : undefined;
