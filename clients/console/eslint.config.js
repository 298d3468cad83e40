// `npm run lint` runs ESLint in the repository's root, so that it also checks the embedded files.
import js from '@eslint/js';
import { defineConfig } from 'eslint/config';
import globals from 'globals';

export default defineConfig(
	{ ignores: ['**/vendor/'] },
	js.configs.recommended,
	{ rules: { eqeqeq: 'error', 'prefer-const': 'error', 'no-shadow': 'error' } },
	{ files: ['clients/console/**'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
	{
		files: ['internal/**'],
		languageOptions: { globals: globals.browser },
		rules: {
			'no-console': 'error',
			'no-restricted-properties': [
				'error',
				{ object: 'JSON', property: 'parse', message: 'It rounds 64-bit numbers. Use parseJSON.' },
			],
		},
	},
);
