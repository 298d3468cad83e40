// Helpers for a program's tests. This is a separate entry point, because it needs Node.
export { TestBroker } from './testbroker.js';
export { type HandlerResult, testHandler, type TestHandlerOptions } from './testhandler.js';
