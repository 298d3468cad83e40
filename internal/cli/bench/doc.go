// Package bench is the load generator behind `quire bench`. It runs a workload (called a shape in the API and
// in results) against a broker in a separate process.
//
// Runs verify their data. The content of a record is derived from the seed and the record's ID, so every
// acknowledged record can be read back and checked, including its order per key, without keeping a copy. A run
// fails if a record is lost or an unknown record appears.
//
// A result includes all settings, the number of syncs that the broker made, and the "floor": a baseline of what
// the same disk and loopback interface achieve without a broker, measured in the same run.
//
// Besides the command line, bench/peers uses this package to drive other systems with the same records and
// checks.
package bench
