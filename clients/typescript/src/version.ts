/** The version in package.json. */
const version = '0.3.0';

const { process, document } = globalThis as { process?: { versions?: { node?: string } }; document?: unknown };

/** Whether the client runs in Node or a compatible runtime, and not in a page. */
export const inNode = process?.versions?.node !== undefined && document === undefined;

/** Names the library in `quire cluster clients`. In a browser it is undefined, because CORS would have to allow the header. */
export const userAgent = inNode ? `quire-typescript/${version}` : undefined;
