/**
 * A validator that implements Standard Schema (standardschema.dev), as those of zod, valibot and ArkType do. It accepts
 * values of the type Input, and converts them to Output.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
	readonly '~standard': {
		readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
		readonly types?: { readonly input: Input; readonly output: Output } | undefined;
	};
}

/** The result of a validator. */
export type Validation<Output> = { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
	readonly message: string;
	readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** Describes the first issue of a payload. The clients of all languages use this form. */
export function describeIssues([issue]: readonly Issue[]): string {
	const field = (issue?.path ?? []).map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
	return `invalid payload: ${field === '' ? '' : `field ${JSON.stringify(field)}: `}${issue?.message ?? 'the schema rejected it'}`;
}
