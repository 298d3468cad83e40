// The console's only import of Preact and htm. It adds their types, and makes all rendered text safe to display.
import * as untypedHooks from '../vendor/hooks.js';
import htm from '../vendor/htm.js';
import * as untypedPreact from '../vendor/preact.js';
import { visible } from './text.js';

/** @typedef {import('preact').ComponentChildren} Content */

const preact = /** @type {typeof import('preact')} */ (/** @type {unknown} */ (untypedPreact));
const hooks = /** @type {typeof import('preact/hooks')} */ (/** @type {unknown} */ (untypedHooks));

export const { createContext, render } = preact;
export const { useContext, useErrorBoundary, useId, useMemo, useRef, useState } = hooks;

/** Effects run right after rendering. Preact's useEffect waits for the next frame, which delays every request. */
export const useEffect = hooks.useLayoutEffect;

/** @type {(child: any) => any} */
const escape = (child) => (typeof child === 'string' ? visible(child) : Array.isArray(child) ? child.map(escape) : child);

/**
 * The template tag for all markup. Preact never parses a string as HTML. In addition, control and bidirectional
 * characters are replaced by escapes here, so that no page can forget to.
 * @type {(strings: TemplateStringsArray, ...values: unknown[]) => Content}
 */
export const html = htm.bind((/** @type {any} */ type, /** @type {any} */ props, /** @type {any[]} */ ...children) =>
	preact.h(type, props?.title ? { ...props, title: escape(props.title) } : props, ...children.map(escape)),
);
