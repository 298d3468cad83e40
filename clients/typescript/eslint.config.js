// `npm run lint` runs ESLint in the parent directory, so that it also checks ../scenarios and ../conformance/kafka.
import js from '@eslint/js';
import { defineConfig } from 'eslint/config';
import globals from 'globals';
import tseslint from 'typescript-eslint';

export default defineConfig(
	{ ignores: ['**/dist'] },
	js.configs.recommended,
	{ rules: { eqeqeq: 'error', 'prefer-const': 'error' } },
	{ files: ['**/*.js'], languageOptions: { globals: globals.node } },
	{
		files: ['**/*.ts'],
		extends: [tseslint.configs.strictTypeChecked],
		languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
		rules: { '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true }] },
	},
);
