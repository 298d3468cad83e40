import { tokenOfCredentialURL } from './addresses.js';
import { QuireError } from './errors.js';

/** A token or credential URL, or a function that returns the current one. The function is called for every request. */
export type Token = string | (() => string | Promise<string>);

/** Returns the text for the Authorization header. */
export async function resolveToken(token: Token): Promise<string> {
	let value: unknown;
	try {
		value = typeof token === 'function' ? await token() : token;
	} catch (cause) {
		const reason = cause instanceof Error ? cause.message : String(cause);
		throw new QuireError('login_needed', `the token function failed: ${reason}`, '', true, false, undefined, { cause });
	}
	const trimmed = typeof value === 'string' ? value.trim() : '';
	const text = tokenOfCredentialURL(trimmed) ?? trimmed;
	// fetch would reject such a header with an error that quotes the token.
	if (!/^[\x20-\x7e]+$/.test(text)) {
		throw new QuireError('login_needed', 'the token must be one non-empty line of ASCII text', 'use the NAME.TOKEN that `quire access create` printed');
	}
	return text;
}

/** Shorter tokens are not secrets, and replacing them would garble ordinary words. */
const minSecretLength = 12;

/** Removes the token, and anything else that looks like a Quire token, from text that goes into an error. */
export function redact(text: string, token: string | undefined): string {
	const without = token !== undefined && token.length >= minSecretLength ? text.replaceAll(token, '[token]') : text;
	return without.replace(/quire_(read_[\w.-]{20,}|[a-z0-9]{20,})/gi, '[token]');
}
