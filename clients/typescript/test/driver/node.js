// The scenario driver for Node.
import { execute } from './commands.js';
import { serve } from './stdio.js';

await serve({ name: `TypeScript in Node ${process.versions.node}` }, execute);
process.exit(0); // A failed scenario may have left a call retrying.
