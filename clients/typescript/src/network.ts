import { QuireError } from './errors.js';
import { redact } from './token.js';

/** Node's codes for failures that happen before a request is sent. Browsers do not reveal why a request failed. */
const connectCodes = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
const certificateCodes = /CERT|UNABLE_TO_(GET|VERIFY)|INVALID_CA/;
const notTLSCodes = /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;

const maxCauseDepth = 5;

/** Converts an exception from fetch, or from reading a response body, to an error that names the reason. */
export function networkError(thrown: unknown, address: string, token: string | undefined): QuireError {
	const { message, code } = rootCause(thrown);
	const reason = redact(message, token);
	const broker = redact(address, token);
	// The original exception is not kept: its properties can hold the request, including the token.
	const options = { cause: Object.assign(new Error(reason), { code }) };
	if (certificateCodes.test(code)) {
		const hint =
			"if the cluster's CA was replaced, get the new pin from an administrator; otherwise " +
			'use the URL that `quire access create` printed, or name the output of `quire access ca` in NODE_EXTRA_CA_CERTS; check the host name and the clock';
		return new QuireError('untrusted', `the TLS certificate of ${broker} is not trusted: ${reason}`, hint, false, false, undefined, options);
	}
	if (notTLSCodes.test(code)) {
		const hint = 'start the address with http:// if the broker runs without TLS';
		return new QuireError('unavailable', `${broker} does not use TLS`, hint, true, false, undefined, options);
	}
	const hint =
		code === ''
			? 'check the address and that the broker runs with --http; in a browser, also --http-cors and that the certificate is trusted'
			: 'check the address and that the broker runs with --http';
	return new QuireError('unavailable', `the request to ${broker} failed: ${reason}`, hint, true, !connectCodes.test(code), undefined, options);
}

function rootCause(thrown: unknown): { message: string; code: string } {
	let error = thrown;
	for (let depth = 0; depth < maxCauseDepth && error instanceof Error && error.cause instanceof Error; depth++) {
		error = error.cause;
	}
	if (!(error instanceof Error)) {
		return { message: String(error), code: '' };
	}
	const code = 'code' in error && typeof error.code === 'string' ? error.code : '';
	return { message: error.message.trim() || code, code };
}
