// One test of the suite makes 100,000 assertions, which can take longer than the default timeout.
export default { test: { testTimeout: 30_000, include: ['durable-streams.test.js'], globalSetup: ['./broker.js'] } };
